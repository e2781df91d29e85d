"""A leader, and a follower that is compared with it after every request."""

import functools
from random import Random
from typing import Final, NamedTuple
from unittest import mock

from compat.differential.sequences import CLIENTS_MAX, Argv, Step
from pyredis.base.interfaces.system import ManualClock
from pyredis.config.config import Config
from pyredis.data.keyspace.fingerprint import fingerprint
from pyredis.data.structures.streams import Stream
from pyredis.engine.engine import Engine
from pyredis.modules.array import datatype as array_datatype
from pyredis.protocol.resp import encode_command
from pyredis.raft.server.commands import command_table
from pyredis.raft.server.node import RaftKind
from pyredis.server.assembly import Ports
from pyredis.server.inmemory.children import InlineChildren
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.inmemory.files import MemoryFiles
from tests.support import EngineClient

FOLLOWER_CLIENT: Final = CLIENTS_MAX
"""The number of the client that is connected to the follower, and has sent READONLY."""
RELOAD: Final = [b"DEBUG", b"RELOAD"]
"""Stands for a restart of the follower from a snapshot of its data."""
SLEEP: Final = [b"DEBUG", b"SLEEP"]
"""With a number of seconds, stands for the passing of that time on the leader."""

shared_table = functools.cache(command_table)


class Violation(Exception):
    """The follower differs from the leader, or one of them has failed."""


class GroupState(NamedTuple):
    """What Raft preserves of a stream's consumer group, and Redis' replication does not."""

    consumers: frozenset[bytes]
    entries_read: int


class State(NamedTuple):
    """All that must be equal on the members."""

    fingerprint: str
    libraries: frozenset[bytes]
    groups: dict[tuple[int, bytes, bytes], GroupState]  # by database, key and name


class Member:
    """A member of a group of one, with its files in memory."""

    def __init__(self, name: str, clock_offset_ms: int = 0) -> None:
        config = Config()
        config.load("raft-nodes", [f"{name}:6379"])
        config.load("save", [""])
        config.load("proto-max-bulk-len", ["1mb"])  # Larger values would only cost time.
        self.clock = ManualClock()
        self.clock.time_ms += clock_offset_ms
        self.warnings: list[str] = []
        rng = Random(name)
        self.engine = Engine(config, self.clock, rng, shared_table(), self._log)
        children = InlineChildren(call_soon=lambda callback: None)
        ports = Ports(self.clock, rng, SimDisk(), children, MemoryFiles())
        self.node = RaftKind(is_own_host=lambda host: True).assemble(self.engine, ports)
        self.service = self.node.service

    def _log(self, level: str, text: str) -> None:
        if level == "warning":
            self.warnings.append(text)

    def wait(self, duration_ms: int) -> None:
        """Advance the clock, and run the periodic tasks, such as the expiry of keys."""
        self.clock.advance(duration_ms)
        self.engine.begin_batch()
        self.engine.cron()
        self.engine.end_batch()

    def state(self) -> State:
        """Return the state of the data. Raises Violation if the member has failed."""
        if self.engine.exit_status is not None or self.engine.stats.unexpected_errors:
            raise Violation("\n".join(self.warnings))
        dbs = self.engine.ks.dbs
        groups = {}
        for db in dbs:
            for key, value in db.data.items():
                if isinstance(value, Stream):
                    for name, group in value.groups.items():
                        state = GroupState(frozenset(group.consumers), group.entries_read)
                        groups[db.index, key, name] = state
        # Hashing each hole of an array, as Redis does, would take most of the fuzzer's time.
        with mock.patch.object(array_datatype, "_DIGEST_HOLES_MAX", 0):
            hashed = fingerprint(dbs)
        return State(hashed, frozenset(self.node.saver.functions.texts()), groups)


class Pair:
    """A leader, and a follower with another clock and other random numbers.

    The follower is never started. It gets the leader's entries directly, without messages.
    """

    def __init__(self, clock_offset_ms: int) -> None:
        self.leader = Member("leader")
        self.leader.node.start()
        while not self.leader.service.is_serving:
            self.leader.wait(self.leader.engine.config.raft_election_timeout)
        self.follower = Member("follower", clock_offset_ms)
        self.follower.service.storage.prepare()
        self._clients: dict[int, EngineClient] = {}
        self._replay()
        self._follower_state = self.follower.state()

    def run(self, step: Step) -> bool:
        """Run a step as one batch, and return whether it has logged an entry. Raises Violation."""
        is_on_follower = step.client == FOLLOWER_CLIENT
        first = step.commands[0]
        if is_on_follower and first == RELOAD:
            self._reload_follower()
        elif first[:-1] == SLEEP and first[-1].replace(b".", b"").isdigit():
            self.leader.wait(round(float(first[-1]) * 1000))
        else:
            self._send(step.client, step.commands)
        has_logged = self._replay()
        if has_logged or is_on_follower:
            self._follower_state = self.follower.state()
        if self.leader.state() != self._follower_state:
            raise Violation("The follower's data differs from the leader's.")
        return has_logged

    def _send(self, number: int, requests: list[Argv]) -> None:
        member = self.follower if number == FOLLOWER_CLIENT else self.leader
        client = self._clients.get(number)
        # A blocked client stays connected, so that a later write can serve it.
        if client is None or client.session.closing or client.session.blocked is not None:
            client = self._clients[number] = EngineClient(member.node, member.clock)
            client.send("READONLY")
        # Keys expire between requests, without the periodic task that would delete them.
        member.clock.advance(1)
        client.raw(b"".join(map(encode_command, requests)))

    def _replay(self) -> bool:
        """Let the follower apply the leader's new entries. Return whether there were any."""
        source = self.leader.service.storage.log
        log = self.follower.service.storage.log
        if log.last_index == source.last_index:
            return False
        for index in range(log.last_index + 1, source.last_index + 1):
            log.append(source[index])
        self._catch_up()
        return True

    def _catch_up(self) -> None:
        engine = self.follower.engine
        dataset = self.follower.service.dataset
        last_index = self.follower.service.storage.log.last_index
        while dataset.is_loading or dataset.applied_index < last_index:
            engine.begin_batch()
            dataset.advance(last_index)
            engine.end_batch()
            if engine.exit_status is not None:
                return

    def _reload_follower(self) -> None:
        service = self.follower.service
        self.follower.wait(100)  # The child process of a RAFT CHECK must have ended.
        service.dataset.start_snapshot()
        self.follower.wait(100)
        if service.storage.log.snapshot_index != service.dataset.applied_index:
            raise Violation(f"The follower has taken no snapshot: {self.follower.warnings}")
        service.dataset.rebuild()
        self._catch_up()
