"""The log in memory against a plain list, and its files against every power cut and damage."""

import contextlib
import itertools
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyredis.data.codec.crc import crc64
from pyredis.raft import messages
from pyredis.raft.actions import Save
from pyredis.raft.log import Log
from pyredis.raft.messages import Entry, InstallSnapshot
from pyredis.raft.server.links import message_of, words_of
from pyredis.raft.server.storage import FolderError, Metadata, Storage
from pyredis.server.inmemory.disk import PowerCut, SimDisk

MEMBERS = ("a:1", "b:1", "c:1")
METADATA = Metadata("group", is_recovered=True, commit_index=0)


@pytest.mark.parametrize("seed", range(20))
def test_the_log_is_a_list(seed: int) -> None:
    rng = Random(seed)
    log = Log()
    model = [Entry(0, b"")]
    saved = [Entry(0, b"")]
    for term in range(1, 100):
        index = rng.randint(log.snapshot_index + 1, log.last_index + 1)
        match rng.choice(["append", "append", "append", "delete", "save", "compact"]):
            case "append":
                model.append(Entry(term, bytes(rng.randrange(200))))
                log.append(model[-1])
            case "delete":
                log.delete_from(index)
                del model[index:]
            case kind:
                first_index, entries = log.take_changes()
                saved[first_index:] = entries
                assert saved == model
                if kind == "compact":
                    log.compact(index - 1, model[index - 1].term)
                    log.trim(rng.randint(0, log.last_index))
        index = rng.randint(log.base_index + 1, log.last_index + 1)
        assert log.term_at(index - 1) == model[index - 1].term
        assert log.index_before_last(log.bytes_after(index - 1)) == index - 1
        assert (log.last_index, log.last_term) == (len(model) - 1, model[-1].term)
        rest, limit = model[index:], rng.randrange(600)
        sizes = itertools.accumulate(len(entry.command) + 64 for entry in rest)
        fitting = max(1, sum(size <= limit for size in sizes))
        assert list(log.entries_from(index, limit)) == rest[:fitting]
        assert log.term_at(log.last_index + 1) == 0


def opened(disk: SimDisk) -> Storage:
    return Storage(disk.sub("raft"), MEMBERS[0], MEMBERS)


def state_of(storage: Storage) -> object:
    log = storage.log
    entries = log.entries_from(log.snapshot_index + 1)
    snapshot = storage.open_snapshot().read(100) if log.snapshot_index else b""
    return storage.current_term, storage.voted_for, log.snapshot_index, snapshot, entries


def work(storage: Storage, states: list[object]) -> None:
    """Append, overwrite and install a snapshot. Add each state before it is flushed."""
    storage.prepare()
    for term, kept in enumerate([0, 2, 1, 3, 3, 5], 1):
        if term == 4:
            checksum = crc64(b"first second").to_bytes(8, "little")
            for offset, data in (0, b"first "), (6, b"second" + checksum):
                storage.receive(InstallSnapshot(term, "b:1", 2, 3, offset, data, offset > 0))
            storage.adopt(2, 3)
        storage.log.delete_from(kept + 1)
        for _ in range(2):
            storage.log.append(Entry(term, b"RAFT" * term))
        storage.add(Save(term, "b:1", *storage.log.take_changes()))
        states.append(state_of(storage))
        assert storage.flush(METADATA)
        del states[:-1]


def test_a_power_cut_at_any_step_leaves_the_last_state_or_the_next() -> None:
    outcomes = set()
    for steps, seed in itertools.product(range(45), range(8)):
        disk = SimDisk()
        states = [state_of(opened(disk))]
        disk.cut_in = steps
        with contextlib.suppress(PowerCut):
            work(opened(disk), states)
        disk.power_cut(Random(seed))
        try:
            found = state_of(opened(disk))
        except FolderError as error:
            pytest.fail(f"after {steps} steps: {error}")
        assert found in states
        outcomes.add((len(states), states.index(found)))
    assert outcomes == {(1, 0), (2, 0), (2, 1)}


def test_other_members_are_refused_only_once_the_member_has_joined() -> None:
    disk, others = SimDisk(), (*MEMBERS[:2], "other:1")
    storage = opened(disk)
    storage.prepare()
    assert storage.flush(Metadata())
    assert Storage(disk.sub("raft"), MEMBERS[0], others).current_term == 0
    work(storage, [])
    with pytest.raises(FolderError, match="it belongs to a group"):
        Storage(disk.sub("raft"), MEMBERS[0], others)


def test_damage_before_the_last_record_is_refused() -> None:
    disk = SimDisk()
    work(opened(disk), [])
    data = disk.files()["raft/log"]
    last_record = data.rindex(b"RAFT", 0, data.rindex(b"group"))
    for position in range(len(data)):
        damaged = bytearray(data)
        damaged[position] ^= 0x10
        disk.create("raft/log").write(damaged)
        if position < last_record:
            with pytest.raises(FolderError, match="the log is damaged at byte"):
                opened(disk)
        else:
            assert opened(disk).current_term == 5


@pytest.mark.parametrize("action", ["write", "sync"])
def test_a_failed_flush_is_repeated(action: str) -> None:
    disk = SimDisk()
    storage = opened(disk)
    work(storage, [])
    storage.add(Save(9, None, *storage.log.take_changes()))
    disk.faults[action] = 5
    assert not storage.flush(METADATA)
    assert storage.error == "Input/output error"
    disk.faults.clear()
    assert storage.flush(METADATA)
    disk.power_cut(Random(1))
    assert state_of(opened(disk)) == state_of(storage)


_NUMBERS = st.integers(0, 1 << 62)
_FIELDS = {
    int: _NUMBERS,
    bool: st.booleans(),
    str: st.text(st.characters(codec="utf-8")),
    bytes: st.binary(),
    tuple[Entry, ...]: st.lists(st.builds(Entry, _NUMBERS, st.binary())).map(tuple),
}
_KINDS = [*messages.REPLY_TYPES, *dict.fromkeys(messages.REPLY_TYPES.values())]


@given(st.one_of(st.builds(k, *map(_FIELDS.get, k.__annotations__.values())) for k in _KINDS))
def test_messages_survive_the_wire_only_if_they_are_whole(message: messages.Request) -> None:
    words = words_of(message)
    assert message_of(type(message), words) == message
    for wrong in (words[:-1], [*words, b"1"], None):
        with pytest.raises(ValueError, match=r"incomplete|too many"):
            message_of(type(message), wrong)
