"""``python -m compat.search.replay FOLDER``: compare with recorded replies of Redis' search.

The project valkey-search has recorded 46,182 replies of Redis Stack to FT.SEARCH and FT.AGGREGATE.
They are not in this repository. FOLDER is the subfolder ``search`` of the outside samples, whose
format ``compat/SAMPLES.md`` describes.

Numbers are compared to five digits, and the order of rows only by the values that they were sorted
by. A server that finds nothing or refuses everything would agree with many recordings. So the rule
is: **every reply agrees.**
"""

import argparse
import json
import lzma
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple

from compat.environments import new_server
from compat.wire import ReplyError, WireClient
from pyredis import local
from pyredis.tools.console import exit_on_signals

_MISSES_SHOWN: Final = 5


class Row(NamedTuple):
    """What precedes a row's fields, such as its key; and the fields, as names and values."""

    labels: tuple[str, ...]
    fields: frozenset[tuple[bytes, str]]


class Meaning(NamedTuple):
    """What all correct replies to a request have in common."""

    total: int | None
    rows: Counter[Row]
    sort_keys: list[list[str | None]]


@dataclass
class Tally:
    """The cases of one kind, and a description of each that did not agree."""

    cases: int = 0
    misses: list[str] = field(default_factory=list)


def _as_bytes(recorded: Any) -> Any:
    if isinstance(recorded, list):
        return [_as_bytes(each) for each in recorded]
    return recorded.encode("latin-1") if isinstance(recorded, str) else recorded


def _canonical(value: Any) -> str:
    if isinstance(value, list):
        return repr(sorted(map(_canonical, value)))  # the reducer TOLIST promises no order
    try:
        return f"{round(float(value), 6):z.5g}"
    except TypeError, ValueError:
        return repr(value)


def _rows(items: list[Any]) -> list[Row]:
    rows = []
    labels: list[str] = []
    for item in items:
        if isinstance(item, list):
            fields = zip(item[::2], map(_canonical, item[1::2]), strict=True)
            rows.append(Row(tuple(labels), frozenset(fields)))
            labels = []
        else:
            labels.append(_canonical(item))
    return rows + [Row((key,), frozenset()) for key in labels]  # the keys after NOCONTENT


def _is_search(request: list[bytes]) -> bool:
    return request[0].upper() == b"FT.SEARCH"


def _sorted_by(request: list[bytes]) -> list[bytes]:
    """Return the names in the last SORTBY of a request."""
    starts = [at for at, word in enumerate(request, 1) if word.upper() == b"SORTBY"]
    if not starts:
        return []
    first, *following = request[starts[-1] :]
    names = [first] if _is_search(request) else following[: int(first)]
    return [name.removeprefix(b"@") for name in names]


def meaning(request: list[bytes], reply: list[Any]) -> Meaning:
    """Reduce a reply to what is compared. The total of FT.AGGREGATE is undefined."""
    total, *items = reply
    rows, names = _rows(items), _sorted_by(request)
    sort_keys = [[dict(row.fields).get(name) for name in names] for row in rows]
    return Meaning(total if _is_search(request) else None, Counter(rows), sort_keys)


def agrees(request: list[bytes], expected: list[Any] | None, reply: Any) -> bool:
    """Return whether a reply is correct. None expects an error, whose text was not recorded."""
    if isinstance(reply, ReplyError):
        is_deliberate = b"unknown command" not in reply and b"internal error" not in reply
        return expected is None and is_deliberate
    return expected is not None and meaning(request, reply) == meaning(request, expected)


def replay(call: Callable[..., Any], lines: Iterable[str]) -> dict[str, Tally]:
    """Send the requests of one file. Return the tallies for "errors", "empty" and "rows"."""
    tallies: defaultdict[str, Tally] = defaultdict(Tally)
    for case in map(json.loads, lines):
        if "setup" in case:
            call("FLUSHALL")
            for request in _as_bytes(case["setup"]):
                call(*request)
            continue
        request, expected = _as_bytes(case["request"]), _as_bytes(case.get("reply"))
        if expected is None:
            tally = tallies["errors"]
        else:
            tally = tallies["rows" if len(expected) > 1 else "empty"]
        tally.cases += 1
        reply = call(*request)
        if not agrees(request, expected, reply):
            wanted = expected or "an error"
            tally.misses.append(f"{request}\n    got {reply!s:.150}\n    not {wanted!s:.150}")
    return dict(tallies)


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface. Return 1 if the rule is broken."""
    parser = argparse.ArgumentParser("python -m compat.search.replay", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("folder", type=Path)
    paths = sorted(parser.parse_args(arguments).folder.glob("*.jsonl.xz"))
    if not paths:
        parser.error("the folder has no recordings")
    is_kept = True
    with new_server(local.STAND_IN) as server, WireClient(server.port) as client:
        for path in paths:
            with lzma.open(path, "rt") as lines:
                tallies = replay(client, lines)
            for kind, tally in sorted(tallies.items()):
                agreeing = tally.cases - len(tally.misses)
                print(f"{path.name}, {kind}: {agreeing} of {tally.cases}", flush=True)
                for miss in tally.misses[:_MISSES_SHOWN]:
                    print(f"  {miss}")
                is_kept &= not tally.misses
    return 0 if is_kept else 1


if __name__ == "__main__":
    exit_on_signals()
    raise SystemExit(main())
