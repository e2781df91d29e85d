"""The replacements for Lua's integer conversions on Windows agree with a 64-bit C library."""

import itertools
from typing import Any

import pytest
from lupa.lua51 import LuaRuntime

from tests.support import ROOT

pytestmark = pytest.mark.unix("a C library whose long has 64 bits, for comparison")

NUMBERS = (
    0,
    -0.5,
    7,
    -7.9,
    2**31,
    -(2**31) - 1,
    1_700_000_000_000.7,
    2**53,
    -(2**62),
    "4294967296",
)


@pytest.fixture(scope="module")
def lua() -> tuple[Any, Any, Any, Any]:
    runtime = LuaRuntime()
    wide = runtime.execute((ROOT / "pyredis/scripting/lua/wide.lua").read_text())
    return (*wide, runtime.eval("string.format"), runtime.eval("tonumber"))


def test_format(lua: tuple[Any, Any, Any, Any]) -> None:
    wide, _, native, _ = lua
    flags, sizes = ("", "-", "0", "+", " ", "#", "#0", "+-"), ("", "3", "25", ".0", "25.20")
    for flag, size, kind, number in itertools.product(flags, sizes, "diuoxX", NUMBERS):
        arguments = (f"%s 100%% %{flag}{size}{kind} %5.1f", "%d", number, 2**40)
        assert wide(*arguments) == native(*arguments), arguments


def test_tonumber(lua: tuple[Any, Any, Any, Any]) -> None:
    _, wide, _, native = lua
    texts = (
        "0",
        "-0",
        "-5",
        " 0xffffffffff ",
        "123456789abcdef1",
        "f" * 17,
        "1" * 40,
        "z",
        "",
        101,
    )
    for text, base in itertools.product(texts, (None, 2, 10, 16, 36)):
        assert wide(text, base) == native(text, base), (text, base)
