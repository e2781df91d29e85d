"""Histories as files: one JSON object for each event, in the order of time, as Jepsen records them.

    {"process": 0, "type": "invoke", "f": "cas", "value": [3, 4]}
    {"process": 0, "type": "ok", "f": "cas", "value": [3, 4]}

docs/histories.md describes the keys.
"""

from __future__ import annotations

import json
import sys
from collections import defaultdict
from collections.abc import Iterable
from typing import Any, Final

from pyredis.lab.history.models import MODELS, model_of
from pyredis.lab.history.operations import NEVER, JsonText, Operation

_FUNCTIONS: Final = tuple(dict.fromkeys(f for model in MODELS for f in model.functions))
_TYPES: Final = ("invoke", "ok", "fail", "info")
_NS_PER_US: Final = 1000
_LINE_MAX: Final = 1_000_000
_INTEGER_LIMIT: Final = 1 << 53  # JSON is portable up to here


class HistoryError(ValueError):
    """A text is not a valid history. The message is one sentence for the user."""


def parse_history(lines: Iterable[str | bytes]) -> list[Operation]:
    """Return the operations of a file; their event numbers are its lines. Raises HistoryError."""
    operations = []
    waiting: dict[str, Operation] = {}  # by process
    functions: dict[str, set[str]] = defaultdict(set)  # by key
    key_types: dict[str, type] = {}  # 1 and "1" may be meant as one object, or as two
    for number, line in enumerate(lines, 1):
        try:
            if not line.strip() or (event := _event(line)) is None:
                continue
            process = _name(event["process"])
            if event["type"] != "invoke":
                if process not in waiting:
                    raise ValueError(f"process {process} has a reply without a call")
                _complete(waiting.pop(process), event, number)
            elif process in waiting:
                raise ValueError(f"process {process} still waits for line {waiting[process].call}")
            else:
                op = waiting[process] = _invoke(event, number)
                operations.append(op)
                if key_types.setdefault(op.key, kind := type(event.get("key", ""))) is not kind:
                    raise ValueError(f"the key {op.key} is written both as a string and not")
                functions[op.key].add(op.f)
                model_of(functions[op.key])
        except ValueError as error:
            raise HistoryError(f"line {number}: {error}") from error
        except RecursionError as error:
            raise HistoryError(f"line {number}: the value is nested too deeply") from error
    if not operations:
        raise HistoryError("there are no operations")
    # Redis returns a count as a string, which must not be mistaken for a wrong count.
    are_counters = {op.f for op in operations} == {"add", "read"}
    for op in operations:
        if (are_counters or "add" in functions[op.key]) and not isinstance(op.result, int | None):
            raise HistoryError(f"line {op.end}: a count must be null or an integer below 2**53")
    return operations


def _event(line: str | bytes) -> dict[str, Any] | None:
    """Parse a line. Return None for a note of Jepsen's fault injector. Raises ValueError."""
    if len(line) > _LINE_MAX:
        raise ValueError("longer than 1 MB")
    try:
        event = json.loads(line, parse_float=_number)
    except ValueError as error:
        raise ValueError("not valid JSON; expected one object on each line") from error
    if not isinstance(event, dict):
        raise ValueError("expected a JSON object")
    if event.get("process") == "nemesis":
        return None
    if type(event.get("process")) not in (int, str):
        raise ValueError('"process" must be a number or a name')
    for name, allowed in (("type", _TYPES), ("f", _FUNCTIONS)):
        if event.get(name) not in allowed:
            raise ValueError(f'"{name}" must be one of {", ".join(allowed)}')
    return event


def _invoke(event: dict[str, Any], number: int) -> Operation:
    client = event.get("client", event["process"])
    name = f"process {_name(client)}" if type(client) is int else _name(client)
    value = None if event["f"] == "read" else _argument(event)
    return Operation(name, event["f"], value, _name(event.get("key", "")), number, _time_us(event))


def _complete(op: Operation, event: dict[str, Any], number: int) -> None:
    is_repeated = op.f != "read" and event["type"] != "info" and event.get("value") is not None
    if (
        event["f"] != op.f
        or _name(event.get("key", op.key)) != op.key
        or (is_repeated and _argument(event) != op.value)
    ):
        raise ValueError(f"the reply does not match the call in line {op.call}")
    op.status, op.end, op.end_us = event["type"], number, _time_us(event)
    op.node = _name(event.get("node", ""))
    if op.status == "fail" and op.f in ("read", "write", "add"):
        op.status = "refused"  # these have no answer "no"
    elif op.status == "ok" and op.f == "read":
        op.result = _hashable(_value(event))
    elif op.status == "ok" and op.f == "add":
        op.result = _hashable(event.get("result"))
        if op.result is not None and type(op.result) is not int:
            raise ValueError('the "result" of add must be an integer below 2**53')


def _value(event: dict[str, Any]) -> Any:
    if "value" not in event:
        raise ValueError('"value" is missing')
    return event["value"]


def _argument(event: dict[str, Any]) -> Any:
    if event["f"] in ("acquire", "release"):
        return _hashable(event.get("value"))
    value = _value(event)
    if event["f"] == "cas":
        if not isinstance(value, list) or len(value) != 2:
            raise ValueError('the "value" of cas must be [old, new]')
        return tuple(map(_hashable, value))
    if event["f"] == "add" and type(_hashable(value)) is not int:
        raise ValueError('the "value" of add must be an integer below 2**53')
    return _hashable(value)


def _number(text: str) -> float:
    """Parse a number so that 1.0 is the same as 1, also inside a list."""
    return int(number) if (number := float(text)).is_integer() else number


def _hashable(value: Any) -> Any:
    """Convert a JSON value so that it can be hashed, and true does not equal 1."""
    if value is None or (type(value) is int and abs(value) < _INTEGER_LIMIT):
        return value
    # Equal interned strings are compared in constant time, as the search's budget assumes.
    if type(value) is str:
        return sys.intern(value)
    return JsonText(sys.intern(json.dumps(value, sort_keys=True)))


def _name(value: Any) -> str:
    """Return a name that is safe to print."""
    return value if isinstance(value, str) and value.isprintable() else json.dumps(value)


def _time_us(event: dict[str, Any]) -> int | None:
    time = event.get("time")
    return time // _NS_PER_US if type(time) is int and 0 <= time < NEVER else None
