"""Generated commands leave the same data on a primary, on its replica and in its RDB file."""

from random import Random

import pytest

from compat.differential.generate import Generator
from compat.differential.sequences import CLIENTS_MAX, Argv, Step, text
from pyredis.commands.table import command_table
from pyredis.data.keyspace.fingerprint import fingerprint
from pyredis.protocol.resp import encode_command
from tests.support.group import Group, Member

SEQUENCES = 100
LOW_LIMITS = {
    "hash_max_listpack_entries": 2,
    "list_max_listpack_size": 2,
    "set_max_intset_entries": 2,
    "set_max_listpack_entries": 2,
    "stream_node_max_entries": 2,
    "zset_max_listpack_entries": 2,
}


def diverges_in_redis(argv: Argv) -> bool:
    """Return whether a request, or the command that it passes to a script, is not replicated.

    PFDEBUG and the encoding limits of CONFIG SET change how a value is stored on one server only.
    """
    words = [arg.upper() for arg in argv]
    return b"PFDEBUG" in words or b"CONFIG" in words or any(b"set_repl" in arg for arg in argv)


def state(member: Member) -> str:
    return fingerprint(member.engine.ks.dbs)


def run(primary: Member, steps: list[Step]) -> None:
    clients = [primary.connect() for _ in range(CLIENTS_MAX)]
    for number, commands in steps:
        for argv in commands:
            if argv[:2] == [b"DEBUG", b"SLEEP"]:
                primary.group.wait(4)
            elif not diverges_in_redis(argv) and not clients[number].closed:
                clients[number].feed(encode_command(argv))


@pytest.mark.slow
@pytest.mark.parametrize("lagging", [False, True], ids=["prompt", "lagging"])
@pytest.mark.parametrize("limits", [{}, LOW_LIMITS], ids=["default limits", "low limits"])
def test_replica_and_rdb_file_equal_the_primary(limits: dict[str, int], lagging: bool) -> None:
    generator = Generator(command_table().all(with_families=True), skip=["acl"], with_valkey=True)
    for seed in range(SEQUENCES):
        steps = generator.sequence(Random(f"{seed} {bool(limits)} {lagging}"))
        group = Group()
        primary, replica = group.pair(**limits)
        wire = group.wire(replica, primary)
        wire.held = lagging  # the replica then applies writes to keys that have already expired
        run(primary, steps)
        wire.held = False
        group.wait(300)

        expected = state(primary)
        assert state(replica) == expected, text(steps)
        assert not replica.info("errorstats"), text(steps)
        assert primary("DEBUG", "RELOAD") == b"OK"
        assert state(primary) == expected, text(steps)


@pytest.mark.parametrize("existing", [False, True])
def test_bitfield_that_only_extends_the_string_is_replicated(existing: bool) -> None:
    primary, replica = Group().pair()
    if existing:
        primary("SET", "k", "\0")
    assert primary("BITFIELD", "k", "OVERFLOW", "FAIL", "INCRBY", "u8", 16, -1) == [None]
    assert primary("GET", "k") == replica("GET", "k") == bytes(3)

    position = primary.position
    assert primary("BITFIELD", "k", "OVERFLOW", "FAIL", "INCRBY", "u8", 16, -1) == [None]
    assert primary.position == position
