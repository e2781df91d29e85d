"""Histories as files: one JSON object for each event, in the order of time, as Jepsen records them.

    {"process": 0, "type": "invoke", "f": "cas", "value": [3, 4]}
    {"process": 0, "type": "ok", "f": "cas", "value": [3, 4]}

docs/reference/lab.md describes the keys.
"""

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


def parse_history(lines: Iterable[str]) -> list[Operation]:
    """Return the operations of a file; their event numbers are its lines. Raises HistoryError."""
    reader = _Reader()
    for number, line in enumerate(lines, 1):
        try:
            reader.read(line, number)
        except ValueError as error:
            raise HistoryError(f"line {number}: {error}") from error
        except RecursionError as error:
            raise HistoryError(f"line {number}: the value is nested too deeply") from error
    if not reader.operations:
        raise HistoryError("there are no operations")
    reader.check_counts()
    return reader.operations


class _Reader:
    """Pairs the calls and the replies of a file."""

    def __init__(self) -> None:
        self.operations: list[Operation] = []
        self._waiting: dict[str, Operation] = {}  # by process
        self._functions: dict[str, set[str]] = defaultdict(set)  # by key
        self._key_types: dict[str, type] = {}

    def read(self, line: str, number: int) -> None:
        """Add the event of a line, if it has one. Raises ValueError."""
        event = _event(line) if line.strip() else None
        if event is None:
            return
        process = _name(event["process"])
        pending = self._waiting.pop(process, None)
        if event["type"] == "invoke":
            if pending is not None:
                raise ValueError(f"process {process} still waits for line {pending.call}")
            self._waiting[process] = self._add_call(event, number)
        elif pending is None:
            raise ValueError(f"process {process} has a reply without a call")
        else:
            _complete(pending, event, number)

    def _add_call(self, event: dict[str, Any], number: int) -> Operation:
        op = _invoke(event, number)
        key_type = type(event.get("key", ""))
        # 1 and "1" may be meant as one object, or as two.
        if self._key_types.setdefault(op.key, key_type) is not key_type:
            raise ValueError(f"the key {op.key} is written both as a string and not")
        self._functions[op.key].add(op.f)
        model_of(self._functions[op.key])  # Raises ValueError if they fit no model.
        self.operations.append(op)
        return op

    def check_counts(self) -> None:
        """Raise HistoryError if a counter has returned something other than an integer.

        Redis returns a count as a string, which must not be mistaken for a wrong count.
        """
        has_only_counters = {op.f for op in self.operations} == {"add", "read"}
        for op in self.operations:
            is_counter = has_only_counters or "add" in self._functions[op.key]
            if is_counter and not isinstance(op.result, int | None):
                raise HistoryError(f"line {op.end}: a count must be null or an integer below 2**53")


def _event(line: str) -> dict[str, Any] | None:
    """Parse a line. Return None for a note of Jepsen's fault injector. Raises ValueError."""
    if len(line) > _LINE_MAX:
        raise ValueError("longer than 1 MB")
    try:
        event = json.loads(line, parse_float=_number)
    except ValueError as error:
        if line.lstrip("[( ").startswith("{:"):
            raise ValueError("this is EDN; convert it to one JSON object on each line") from error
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
    repeats_value = op.f != "read" and event["type"] != "info" and event.get("value") is not None
    if (
        event["f"] != op.f
        or _name(event.get("key", op.key)) != op.key
        or (repeats_value and _argument(event) != op.value)
    ):
        raise ValueError(f"the reply does not match the call in line {op.call}")
    op.status = event["type"]
    op.end = number
    op.end_us = _time_us(event)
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
    number = float(text)
    return int(number) if number.is_integer() else number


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
