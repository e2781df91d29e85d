"""COMMAND and its subcommands. The data for each command are compared in test_specs."""

import itertools
from typing import Any

import pytest

from pyredis.commands.table import command_table
from tests.support import DifferentialClient, EngineClient, ReplyError, Status


def skeleton(reply: Any) -> Any:
    """Return the types in a reply."""
    if isinstance(reply, tuple) and reply[0] == "map":
        return ("map", [(key, skeleton(value)) for key, value in reply[1]])
    if isinstance(reply, tuple):
        return (reply[0], [skeleton(item) for item in reply[1]])
    if isinstance(reply, list):
        return [skeleton(item) for item in reply]
    return type(reply)


@pytest.mark.parametrize("protocol", [2, 3])
def test_reply_types_match_redis(both: DifferentialClient, protocol: int) -> None:
    both.real("HELLO", protocol)
    both.ours("HELLO", protocol)
    for names in (["get", "Append", "nope", "lmove", "config|get", "get|x", "config|x", "a|b|c"],
                  ["sunionstore", "spublish", "sscan", "mset"]):  # fmt: skip
        real, ours = both.real("COMMAND", "INFO", *names), both.ours("COMMAND", "INFO", *names)
        assert skeleton(real) == skeleton(ours)
        assert [entry and entry[0] for entry in real] == [entry and entry[0] for entry in ours]
    names = ["lpop", "brpoplpush", "nope", "config|get", "expire", "mget", "get|x"]
    for name in names:
        real, ours = both.real("COMMAND", "DOCS", name), both.ours("COMMAND", "DOCS", name)
        assert skeleton(real) == skeleton(ours)


def test_command_count_and_docs_cover_all_commands(client: EngineClient) -> None:
    tops = list(command_table().served())
    assert client("COMMAND", "COUNT") == len(tops)
    assert [entry[0].decode() for entry in client("COMMAND")] == [entry.name for entry in tops]
    assert client("COMMAND", "INFO") == client("COMMAND")
    docs = client("COMMAND", "DOCS")
    assert [name.decode() for name in docs[::2]] == [entry.name for entry in tops]


def test_command_docs_describe_arguments(client: EngineClient) -> None:
    client("HELLO", 3)
    ((name, docs),) = client("COMMAND", "DOCS", "LPOP")[1]
    fields = dict(docs[1])
    assert name == b"lpop"
    assert fields[b"group"] == b"list"
    assert fields[b"arguments"][1] == ("map", [
        (b"name", b"count"), (b"type", b"integer"), (b"display_text", b"count"),
        (b"since", b"6.2.0"), (b"flags", ("set", [Status(b"optional")])),
    ])  # fmt: skip


def test_command_list_filters_commands(both: DifferentialClient, client: EngineClient) -> None:
    names = {entry.name.encode() for entry in command_table().all(with_families=True)}
    assert set(client("COMMAND", "LIST")) == names
    known = set(both.real("COMMAND", "LIST"))
    for query in (("PATTERN", "x*"), ("PATTERN", "L*P"), ("pattern", "config|*"),
                  ("ACLCAT", "list"), ("ACLCAT", "STRING"), ("ACLCAT", "@list"),
                  ("ACLCAT", "nope"), ("MODULE", "x")):  # fmt: skip
        theirs = set(both.real("COMMAND", "LIST", "FILTERBY", *query))
        ours = set(both.ours("COMMAND", "LIST", "FILTERBY", *query))
        assert ours & known == theirs & names, query
    for wrong in (["x"], ["FILTERBY"], ["FILTERBY", "MODULE"], ["FILTERBY", "NOPE", "x"],
                  ["FILTERBY", "MODULE", "x", "y"]):  # fmt: skip
        both("COMMAND", "LIST", *wrong)


@pytest.mark.parametrize(
    ("start", "words"), [("SET k v", "GET EX IFEQ NX 1"), ("DELEX k", "IFEQ IFDNE GET 1")]
)
def test_a_value_that_looks_like_an_option_gives_the_flags_of_redis(
    both: DifferentialClient, start: str, words: str
) -> None:
    for count in range(4):
        for options in itertools.product(words.split(), repeat=count):
            request = "COMMAND", "GETKEYSANDFLAGS", *start.split(), *options
            [(_, ours)], [(_, theirs)] = both.ours(*request), both.real(*request)
            assert set(ours) == set(theirs), request


def test_getkeys_matches_redis(both: DifferentialClient) -> None:
    for argv in (
        "SET a b GET", "set a b", "MSET a 1 b 2", "SORT a BY x GET y STORE z", "SORT_RO a GET x",
        "LMPOP 2 a b LEFT", "BITFIELD a GET u8 0", "BITFIELD a SET u8 0 1", "OBJECT ENCODING k",
        "BLPOP a b 0", "ZUNIONSTORE d 2 a b", "ZUNIONSTORE d 0 a", "ZUNIONSTORE d 9 a",
        "PING x", "SPUBLISH a b", "NOPE a", "OBJECT NOPE a", "GET a b", "SUBSCRIBE a",
        "CONFIG GET x",
    ):  # fmt: skip
        both("COMMAND", "GETKEYS", *argv.split())
        ours = both.ours("COMMAND", "GETKEYSANDFLAGS", *argv.split())
        theirs = both.real("COMMAND", "GETKEYSANDFLAGS", *argv.split())
        if not isinstance(ours, ReplyError):
            ours = [(key, set(flags)) for key, flags in ours]
            theirs = [(key, set(flags)) for key, flags in theirs]
        assert ours == theirs


def test_getkeys_rejects_a_container_command(client: EngineClient) -> None:
    assert client("COMMAND", "GETKEYS", "OBJECT") == b"ERR The command has no key arguments"
    assert client("COMMAND", "GETKEYS", "GET") == (
        b"ERR Invalid number of arguments specified for command"
    )


def test_errors_and_help_match_redis(both: DifferentialClient) -> None:
    both("COMMAND", "NOPE")
    both("COMMAND", "COUNT", "x")
    lines = both.ours("COMMAND", "HELP")
    assert all(isinstance(line, Status) for line in lines)
    assert lines[0] == both.real("COMMAND", "HELP")[0]
    words = {line.split()[0] for line in lines[1:] if not line.startswith(b" ")}
    assert words == {b"COUNT", b"DOCS", b"GETKEYS", b"GETKEYSANDFLAGS", b"HELP", b"INFO", b"LIST"}
