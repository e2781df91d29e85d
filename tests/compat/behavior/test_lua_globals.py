"""The globals of scripts and functions, compared with Redis and Valkey."""

import re
from contextlib import ExitStack
from typing import Any

import pytest

from compat.omissions import MISSING_GLOBALS
from tests.compat.behavior.servers import connect, valkey_program
from tests.support import new_client

pytestmark = pytest.mark.needs("micromamba")

WALK = """
local function walk(scope, prefix, found)
  for name, value in pairs(scope) do
    local is_plain = type(value) == 'number' or type(value) == 'string'
    found[#found + 1] = prefix .. name .. ' ' .. (is_plain and value or type(value))
    if type(value) == 'table' and prefix == '' and name ~= '_G' then
      walk(value, name .. '.', found)
    end
  end
  return found
end
"""


def lua_globals(client: Any) -> set[tuple[str, str]]:
    """Return what a script, a function, and a library that is being loaded can see."""
    function = "redis.register_function('f', function() return walk(_G, '', {}) end)"
    client("FUNCTION", "LOAD", f"#!lua name=walker\n{WALK}{function}")
    found = {
        ("script", each.decode()) for each in client("EVAL", WALK + "return walk(_G,'',{})", 0)
    }
    found |= {("function", each.decode()) for each in client("FCALL", "f", 0)}
    for name in {each.split()[0] for _, each in found if re.match(r"redis\.|server\.|\w+ ", each)}:
        if b"nonexistent" not in client("FUNCTION", "LOAD", f"#!lua name=l\nlocal _ = {name}"):
            found.add(("library", name))
    return {each for each in found if each[1].split()[0] not in MISSING_GLOBALS}


def test_lua_has_the_globals_of_redis(stack: ExitStack, reference_server: str) -> None:
    theirs = lua_globals(connect(stack, (reference_server,)))
    assert lua_globals(new_client(announced_version="8.8")) == theirs


def test_lua_has_the_globals_of_valkey(stack: ExitStack) -> None:
    theirs = lua_globals(connect(stack, valkey_program()))
    ours = lua_globals(new_client(announced_version="valkey-9.1"))
    assert theirs - ours == set()
    # The setting does not remove what Redis has added since Valkey was forked.
    assert {name for _, name in ours - theirs} == {"cjson.decode_array_with_array_mt function"}
