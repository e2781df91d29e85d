"""Faster forms of loading and of ``redis.call`` behave like the plain ones, on random commands.

ARCHITECTURE.md lists the other second forms, and the tests that compare them.
"""

from collections.abc import Iterator
from functools import cache
from random import Random
from typing import Any

import pytest

from compat.differential.generate import Generator
from compat.differential.sequences import Argv
from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.data.keyspace.digest import data_digest
from pyredis.data.keyspace.keyspace import Keyspace
from pyredis.persistence.aof.loading import _FileReplay
from pyredis.persistence.rdb.dataset import load
from pyredis.persistence.rdb.format import RdbError
from pyredis.persistence.rdb.reader import Reader
from pyredis.protocol.resp import encode_command
from pyredis.scripting.manager import Scripting
from pyredis.server.inmemory.disk import SimDisk
from tests.engine.helpers import Recorder, calls
from tests.support import new_client
from tests.support.simlog import again
from tests.support.simserver import SimServer

pytestmark = [pytest.mark.sample(2), pytest.mark.parametrize("group", range(10))]
POLICIES = "noeviction", "allkeys-lru", "allkeys-lfu"  # each saves other data with a key


@cache
def generator() -> Generator:
    return Generator(command_table().all(with_families=True), skip=["acl", "connection"])


def sequences(group: int) -> Iterator[tuple[Random, list[Argv]]]:
    """Yield a few random sequences of commands, each with the random numbers that follow it."""
    for seed in range(8 * group, 8 * group + 8):
        rng = Random(seed)
        yield rng, [argv for _, commands in generator().sequence(rng) for argv in commands]


def filled(commands: list[Argv], **settings: Any) -> SimServer:
    server = SimServer(SimDisk(), **settings)
    client = server.connect()
    for argv in commands:
        client.raw(encode_command(argv))
    return server


def loaded(data: bytes) -> object:
    """Return what an RDB file contains, or None if it is refused."""
    try:
        dataset = load([data], Config(), 16)
    except RdbError:
        return None
    keyspace = Keyspace(16, Random(0))
    dataset.install(keyspace)
    return data_digest(keyspace.dbs), [(db.idle_s, db.frequencies) for db in dataset.dbs.values()]


def test_rdb_keys_are_read_alike_in_runs_and_one_by_one(group: int) -> None:
    for rng, commands in sequences(group):
        server = filled(commands, rdbchecksum="no", maxmemory_policy=rng.choice(POLICIES))
        server("SAVE")
        intact = server.disk.files()["dump.rdb"]
        files = [intact]
        for at in rng.sample(range(len(intact)), 10):
            files += intact[:at], intact[:at] + rng.randbytes(1) + intact[at + 1 :]
        in_runs = list(map(loaded, files))
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Reader, "_keys", lambda self, source: None)
            assert in_runs == list(map(loaded, files))
        assert in_runs[0] is not None


def test_the_aof_is_replayed_alike_on_the_hot_and_the_general_path(group: int) -> None:
    def skip_hot_path(loader: _FileReplay, data: bytes) -> int:
        loader._cold = len(data)
        return 0

    for _, commands in sequences(group):
        server = filled(commands)
        hot = again(server)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(_FileReplay, "_hot", skip_hot_path)
            general = again(server)
        assert data_digest(hot.engine.ks.dbs) == data_digest(general.engine.ks.dbs)


# Lua orders keys that are tables by their addresses, here as in Redis. So a set of tables, such as
# the flags of a key in RESP3, has another order in each run unless the script sorts it.
CALL = b"""
local function ordered(value)
    if type(value) ~= 'table' then return value end
    if value.set and type(next(value.set)) == 'table' then
        local members = {}
        for member in pairs(value.set) do
            table.insert(members, cmsgpack.pack(ordered(member)))
        end
        table.sort(members)
        return {'set', members}
    end
    for key, item in pairs(value) do value[key] = ordered(item) end
    return value
end
redis.setresp(%d)
return ordered(redis.pcall(unpack(ARGV)))
"""


def scripted(commands: list[Argv], protocol: int) -> list[object]:
    """Run each command in a script, and return all that can be observed."""
    client, feed = new_client(notify_keyspace_events="KEAnm"), Recorder()
    client.engine.feeds.append(feed)
    client.engine.update_observers()
    listener = client.another()
    listener("PSUBSCRIBE", "__key*")
    script = CALL % protocol
    replies = [client.raw(encode_command([b"EVAL", script, b"0", *argv])) for argv in commands]
    return [*replies, feed.wire, listener.take(), calls(client), data_digest(client.engine.ks.dbs)]


def test_scripts_call_commands_alike_inline_and_on_the_general_path(group: int) -> None:
    never = property(lambda self: False, lambda self, value: None)
    for rng, commands in sequences(group):
        protocol = rng.choice((2, 3))
        inline = scripted(commands, protocol)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Scripting, "fast_calls", never, raising=False)
            assert inline == scripted(commands, protocol)
