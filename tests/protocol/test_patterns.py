"""Every regular expression in the server runs in linear time.

An ambiguous expression backtracks when the rest of the text does not match. Each expression is
therefore given long runs of repeatable characters followed by an unexpected one. Linear expressions
take well under a millisecond on these, and quadratic ones take seconds.
"""

import importlib
import pkgutil
import re
import time
from collections.abc import Iterator

import pytest

import pyredis

LENGTH = 30_000
LIMIT_S = 0.5
RUNS = [" ", "0", "1", "a", "F", "-", "_", "=", "<", "'", '"', "\\", "{", "1.", "\\'", "\\x41"]
BEGINNINGS = ["", "0x", "1", '"', "'"]


def expressions() -> Iterator[tuple[str, re.Pattern[str] | re.Pattern[bytes]]]:
    """Return all expressions held by modules and classes, including through bound methods."""
    for module in pkgutil.walk_packages(pyredis.__path__, "pyredis."):
        if module.name.endswith(("__main__", ".win32")):
            continue
        content = vars(importlib.import_module(module.name))
        owners = [content, *(vars(each) for each in content.values() if isinstance(each, type))]
        for owner in owners:
            for name, value in owner.items():
                pattern = getattr(value, "__self__", value)
                if isinstance(pattern, re.Pattern):
                    yield f"{module.name}.{name}", pattern


def test_known_expressions_are_discovered() -> None:
    names = {name for name, _ in expressions()}
    assert {"pyredis.protocol.doubles._NUMBER", "pyredis.protocol.quoting._ARGUMENT"} <= names


@pytest.mark.ci  # It measures CPU time, so it is not deterministic.
@pytest.mark.parametrize(
    "pattern",
    [pytest.param(pattern, id=name) for name, pattern in dict(expressions()).items()],
)
def test_no_text_takes_long(pattern: re.Pattern[str] | re.Pattern[bytes]) -> None:
    for run in RUNS:
        for beginning in BEGINNINGS:
            text = beginning + run * (LENGTH // len(run)) + "\0"
            started_s = time.process_time()
            if isinstance(pattern.pattern, bytes):
                pattern.match(text.encode())  # type: ignore[arg-type]
                pattern.fullmatch(text.encode())  # type: ignore[arg-type]
            else:
                pattern.match(text)  # type: ignore[arg-type]
                pattern.fullmatch(text)  # type: ignore[arg-type]
            spent_s = time.process_time() - started_s
            assert spent_s < LIMIT_S, f"{spent_s:.1f} s for {beginning + run * 3!r}..."
