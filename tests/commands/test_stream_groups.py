"""Consumer groups: pending entry lists compared with a model, and XGROUP with redis-server."""

import gc
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule, run_state_machine_as_test

from pyredis.data.structures import stream_groups as module
from pyredis.data.structures.stream_groups import Consumer, ConsumerGroup, Nack, Pending
from pyredis.data.structures.stream_ids import format_id
from pyredis.data.structures.streams import Stream, StreamNode
from tests.support import DifferentialClient, EngineClient
from tests.support.observe import Observer

ids = st.integers(0, 60)


class PendingModel(RuleBasedStateMachine):
    """A Hypothesis state machine that compares a pending entries list with a plain dict."""

    def __init__(self) -> None:
        super().__init__()
        self.pending = Pending()
        self.model: dict[int, Nack] = {}
        self.top = 0

    @rule(entry_id=ids)
    def add(self, entry_id: int) -> None:
        nack = self.model[entry_id] = Nack(b"c", 0)
        self.pending.add(entry_id, nack)

    @rule(count=st.integers(1, 12))
    def add_behind(self, count: int) -> None:
        for _ in range(count):
            self.top += 1
            self.add(60 + self.top)

    @rule(data=st.data())
    def remove(self, data: Any) -> None:
        if self.model:
            entry_id = data.draw(st.sampled_from(sorted(self.model)))
            self.pending.remove(entry_id)
            del self.model[entry_id]

    @rule(count=st.integers(1, 9))
    def remove_first(self, count: int) -> None:
        for entry_id in sorted(self.model)[:count]:
            self.pending.remove(entry_id)
            del self.model[entry_id]

    @rule(start=st.integers(0, 90))
    def walk(self, start: int) -> None:
        expected = [pair for pair in sorted(self.model.items(), key=_id) if pair[0] >= start]
        assert list(self.pending.items(start)) == expected

    @rule(start=st.integers(0, 90))
    def remove_on_the_way(self, start: int) -> None:
        for entry_id, _ in self.pending.items(start):
            if entry_id % 2:
                self.pending.remove(entry_id)
                del self.model[entry_id]

    @rule()
    def ends(self) -> None:
        if self.model:
            assert self.pending.first() == min(self.model)
            assert self.pending.last() == max(self.model)

    @invariant()
    def agrees(self) -> None:
        self.pending._check()
        assert len(self.pending) == len(self.model)
        assert dict(self.pending.items()) == self.model
        assert all(self.pending.get(entry_id) is self.model.get(entry_id) for entry_id in range(80))


def _id(pair: tuple[int, Nack]) -> int:
    return pair[0]


def test_pending_entries_behave_like_a_sorted_dict(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "_BLOCK", 3)
    run_state_machine_as_test(PendingModel, settings=settings(max_examples=40))


@pytest.mark.slow
def test_ids_cannot_be_made_to_collide(client: EngineClient) -> None:
    """Stream IDs that are chosen to have equal hashes do not slow down a consumer group.

    Python hashes an integer modulo 2**61 - 1, so all of these IDs have the same integer hash.
    Putting them into one dict or set would take minutes, and exceed the timeout.
    """
    ids = [format_id(number * (2**61 - 1)) for number in range(1, 120_001)]
    for entry_id in ids:
        client("XADD", "s", entry_id, "f", "v")
    client("XGROUP", "CREATE", "s", "g", 0)
    assert len(client("XREADGROUP", "GROUP", "g", "a", "STREAMS", "s", ">")[0][1]) == len(ids)
    assert len(client("XCLAIM", "s", "g", "b", 0, *ids, "JUSTID")) == len(ids)
    payload = client("DUMP", "s")
    assert client("RESTORE", "copy", 0, payload) == b"OK"
    assert client("COPY", "s", "other") == 1
    assert client("XACK", "s", "g", *ids) == len(ids)
    assert client("XDEL", "s", *ids[::2]) == len(ids) / 2


def test_groups_are_freed_with_their_key(client: EngineClient) -> None:
    """Deleting a stream frees its groups at once: no reference cycle keeps them alive."""
    client("XADD", "s", "1-1", "f", "v")
    client("XGROUP", "CREATE", "s", "g", "0")
    client("XREADGROUP", "GROUP", "g", "a", "STREAMS", "s", ">")

    def left() -> list[str]:
        kinds = (Stream, StreamNode, ConsumerGroup, Consumer, Pending, Nack)
        return [type(thing).__name__ for thing in gc.get_objects() if isinstance(thing, kinds)]

    gc.collect()
    before = left()
    gc.disable()
    try:
        client("DEL", "s")
        assert len(left()) == len(before) - 7
    finally:
        gc.enable()


# Commands


def test_xgroup_create_and_setid_match_redis(both: DifferentialClient) -> None:
    for number in range(1, 6):
        both("XADD", "s", f"{number}-0", "f", "v")
    both("SET", "str", 1)
    for line in (
        "CREATE s a 0", "CREATE s a 0", "CREATE s b $", "create s c 3-0 entriesread 3",
        "CREATE s d 3", "CREATE s e -", "CREATE s e x", "CREATE s e > ",
        "CREATE s e 0 ENTRIESREAD -1", "CREATE s f +", "CREATE s f 0 ENTRIESREAD -2",
        "CREATE s f 0 ENTRIESREAD x", "CREATE s f 0 ENTRIESREAD", "CREATE s f 0 FOO",
        "CREATE s f 0 MKSTREAM ENTRIESREAD 1", "CREATE no f 0", "CREATE str f 0",
        "CREATE no f x MKSTREAM", "CREATE no f $ MKSTREAM", "CREATE no g 5 mkstream",
        "CREATE str f 0 MKSTREAM", "CREATE str f 0 FOO",
        "CREATE no f 0 MKSTREAM MKSTREAM ENTRIESREAD 1",
        "CREATE new f 0 MKSTREAM MKSTREAM MKSTREAM", "CREATE no2 f", "CREATE", "FOO", "FOO s a",
        "HELP x", "CREATE no2 f 0 ENTRIESREAD 1 MKSTREAM MKSTREAM",
        "CREATE s h 0 ENTRIESREAD 1 ENTRIESREAD 2", "SETID s a 2-0", "SETID s a $",
        "SETID s a 2-0 ENTRIESREAD 2", "SETID s a x", "SETID s a -", "SETID s no 0",
        "SETID no a 0", "SETID str a 0", "SETID s a 0 MKSTREAM", "SETID s a 0 ENTRIESREAD",
        "SETID s a 0 ENTRIESREAD x", "SETID s a 0 ENTRIESREAD -3", "SETID s no x ENTRIESREAD -3",
        "SETID s a 0 ENTRIESREAD 1 ENTRIESREAD 2", "SETID s a", "SETID s a 1 entriesread -1",
    ):  # fmt: skip
        both("XGROUP", *line.split())
    for key in ("s", "no", "new"):
        both("XINFO", "GROUPS", key)
        both("EXISTS", key)


def test_consumer_commands_and_destroy_match_redis(both: DifferentialClient) -> None:
    for number in range(1, 6):
        both("XADD", "s", f"{number}-0", "f", "v")
    both("SET", "str", 1)
    both("XGROUP", "CREATE", "s", "g", "0")
    both("XREADGROUP", "GROUP", "g", "b", "COUNT", 3, "STREAMS", "s", ">")
    for line in (
        "CREATECONSUMER s g a", "CREATECONSUMER s g a", "CREATECONSUMER s g b",
        "CREATECONSUMER s no a", "CREATECONSUMER no g a", "CREATECONSUMER str g a",
        "CREATECONSUMER s g", "CREATECONSUMER s g a b", "DELCONSUMER s g b", "DELCONSUMER s g b",
        "DELCONSUMER s g a", "DELCONSUMER s no a", "DELCONSUMER no g a", "DELCONSUMER str g a",
        "DELCONSUMER s g", "DESTROY s no", "DESTROY no g", "DESTROY str g", "DESTROY s g",
        "DESTROY s g", "DESTROY s",
    ):  # fmt: skip
        both("XGROUP", *line.split())
        both("XINFO", "GROUPS", "s")
        if b"g" in both.ours.engine.ks.dbs[0].data[b"s"].groups:
            both("XPENDING", "s", "g")
    both("XDEL", "s", *(f"{number}-0" for number in range(1, 6)))
    both("EXISTS", "s")


def test_xgroup_commands_emit_events_and_are_propagated(client: EngineClient) -> None:
    client("XADD", "s", "1-1", "f", "v")
    observer = Observer(client)
    for command, event in (
        ("XGROUP CREATE s g $", "xgroup-create"),
        ("XGROUP SETID s g 0", "xgroup-setid"),
        ("XGROUP CREATECONSUMER s g a", "xgroup-createconsumer"),
        ("XGROUP CREATECONSUMER s g a", ""),
        ("XGROUP DELCONSUMER s g a", "xgroup-delconsumer"),
        ("XGROUP DELCONSUMER s g a", ""),
        ("XGROUP DESTROY s g", "xgroup-destroy"),
        ("XGROUP DESTROY s g", ""),
    ):
        expected = ([f"0:s {event}"], [f"0:{command}"]) if event else ([], [])
        assert observer.after(*command.split()) == expected
    command = "XGROUP CREATE t g $ MKSTREAM"
    assert observer.after(*command.split()) == (["0:t new", "0:t xgroup-create"], [f"0:{command}"])


def test_help_lists_the_subcommands(client: EngineClient) -> None:
    for container in ("XGROUP", "XINFO"):
        lines = client(container, "HELP")
        assert lines[0].startswith(container.encode() + b" <subcommand>")
    assert b"CREATE <key> <group> (<id>|$) [MKSTREAM] [ENTRIESREAD <entries-read>]" in client(
        "XGROUP", "HELP"
    )
