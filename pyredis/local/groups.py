"""Running deployments: a primary with replicas, with or without Sentinels, or a Raft group.

A group is a context manager. It starts all processes, waits until the deployment is stable, and at
the end kills them and removes their files. An exception that leaves the block gets the ends of all
logs as a note. All waits raise WaitTimeoutError.
"""

import shutil
import socket
import tempfile
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, Self

from pyredis.local import layout
from pyredis.local.layout import GROUP_NAME, PYREDIS, PYREDIS_SENTINEL, NodeSpec, Program
from pyredis.local.ports import free_port
from pyredis.local.process import Member
from pyredis.local.waiting import wait_until
from pyredis.protocol.client.blocking import ClientError
from pyredis.protocol.client.info import parse_pairs

STABLE_S: Final = 60.0


class LocalGroup:
    """The processes of a deployment. Subclasses define its nodes, and when it is stable."""

    member_type: type[Member] = Member
    """The class of the processes. A subclass may replace it by a subclass of ``Member``."""

    def __init__(self, nodes: Iterable[NodeSpec], folder: Path | None = None) -> None:
        """Write the files of all nodes, without starting them.

        Args:
            nodes: The program, address and configuration of each process.
            folder: Where each node gets a subdirectory. By default a temporary directory, which
                ``close`` removes.

        Raises:
            OSError: The files cannot be written.
        """
        self.folder = folder or Path(tempfile.mkdtemp(prefix="pyredis-group-"))
        self._owns_folder = folder is None
        self.members = [
            self.member_type(node, self.folder / (node.name or f"node-{index + 1}"))
            for index, node in enumerate(nodes)
        ]
        self.servers = [each for each in self.members if not each.node.is_sentinel]
        self.sentinels = [each for each in self.members if each.node.is_sentinel]

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException as error:
            self.__exit__(None, error, None)
            raise
        return self

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        if isinstance(error, Exception):
            error.add_note("\n".join(f"--- {each!r}\n{each.log_tail()}" for each in self.members))
        self.close()

    def start(self) -> None:
        """Start the processes stage by stage, and wait until the deployment is stable.

        Raises:
            StartError: A program cannot be run, or has exited.
            WaitTimeoutError: A member is not ready, or the group is not stable, after 60 seconds.
            ClientError: A running member cannot be reached, or replies with an error.
        """
        for stage in sorted({each.node.stage for each in self.members}):
            members = [each for each in self.members if each.node.stage == stage]
            for each in members:
                each.launch()
            for each in members:
                each.wait_until_ready()
        self.wait_until_stable()

    def is_stable(self) -> bool:
        """Return whether the running members have their roles, and agree about them."""
        return True

    def wait_until_stable(self, timeout_s: float = STABLE_S) -> None:
        """Wait until the running members have their roles, and agree about them.

        Args:
            timeout_s: How long to wait, in seconds.

        Raises:
            WaitTimeoutError: The group is not stable after ``timeout_s``.
            ClientError: A running member cannot be reached, or replies with an error.
        """
        wait_until(self.is_stable, timeout_s, "the deployment is stable")

    def close(self) -> None:
        """Kill all processes, and remove the directory if it is a temporary one."""
        for each in reversed(self.members):
            each.close()
        if self._owns_folder:
            shutil.rmtree(self.folder, ignore_errors=True)


class LocalReplicationGroup(LocalGroup):
    """A primary and its replicas, without automatic failover."""

    def __init__(
        self,
        servers: Sequence[Program | NodeSpec] = (PYREDIS,) * 2,
        directives: Iterable[str] = (),
        folder: Path | None = None,
    ) -> None:
        """Prepare the servers, without starting them.

        Args:
            servers: The program of each server; the first is the primary. A ``NodeSpec`` in place
                of a program also sets the address, and directives for that server alone.
            directives: Lines of redis.conf for all servers.
            folder: Where each node gets a subdirectory. By default a temporary directory, which
                ``close`` removes.

        Raises:
            OSError: No port is free, or the files cannot be written.
        """
        super().__init__(layout.replicated(_placed(servers), directives), folder)

    def is_stable(self) -> bool:
        """Return whether one running server is a primary, and all others are in sync with it.

        Raises:
            ClientError: A running member cannot be reached, or replies with an error.
        """
        servers = [each for each in self.servers if each.can_answer]
        return any(_is_followed(each, servers) for each in servers)


class LocalSentinelGroup(LocalGroup):
    """A primary, its replicas, and the Sentinels that monitor them as ``mymaster``.

    The methods that choose a Sentinel to ask raise ClientError if none is running.
    """

    def __init__(
        self,
        servers: Sequence[Program | NodeSpec] = (PYREDIS,) * 3,
        sentinels: Sequence[Program | NodeSpec] = (PYREDIS_SENTINEL,) * 3,
        *,
        quorum: int | None = None,
        down_after_ms: int = 500,
        failover_timeout_ms: int = 5000,
        directives: Iterable[str] = (),
        options: Iterable[str] = (),
        hostname: str = "",
        folder: Path | None = None,
    ) -> None:
        """Prepare the servers and the Sentinels, without starting them.

        Args:
            servers: The program or the ``NodeSpec`` of each server; the first is the primary.
            sentinels: The same for each Sentinel.
            quorum: How many Sentinels must see the primary down; by default a majority.
            down_after_ms: The milliseconds without a reply after which a server counts as down.
            failover_timeout_ms: Sentinel's ``failover-timeout``, in milliseconds.
            directives: Lines of redis.conf for all servers.
            options: Lines of sentinel.conf without the leading word ``sentinel``, such as
                ``"parallel-syncs mymaster 2"``.
            hostname: A name by which the Sentinels know all servers, instead of their IP addresses.
                It needs ``"resolve-hostnames yes"`` among the ``options``.
            folder: Where each node gets a subdirectory. By default a temporary directory, which
                ``close`` removes.

        Raises:
            OSError: No port is free, or the files cannot be written.
        """
        data = layout.replicated(_placed(servers), directives)
        quorum = len(sentinels) // 2 + 1 if quorum is None else quorum
        monitors = layout.monitoring(
            _placed(sentinels), data, quorum, down_after_ms, failover_timeout_ms, options, hostname
        )
        super().__init__([*data, *monitors], folder)

    def live_sentinels(self) -> list[Member]:
        """Return the Sentinels that are running and not paused."""
        return [each for each in self.sentinels if each.can_answer]

    def _sentinels_to_ask(self) -> list[Member]:
        """Return the live Sentinels. Raises ClientError if there is none."""
        sentinels = self.live_sentinels()
        if not sentinels:
            raise ClientError("No Sentinel of the group is running")
        return sentinels

    def primary_address(self, sentinel: Member) -> tuple[str, int]:
        """Return the (host, port) that a Sentinel reports for the primary.

        Args:
            sentinel: The Sentinel to ask.

        Raises:
            ClientError: The Sentinel cannot be reached, or replies with an error.
        """
        host, port = sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP_NAME)
        return host.decode(), int(port)

    def primary(self, sentinel: Member | None = None) -> Member:
        """Return the server that a Sentinel reports as the primary.

        Args:
            sentinel: The Sentinel to ask; by default the first of ``live_sentinels``.

        Raises:
            ClientError: The Sentinel cannot be reached, or replies with an error.
        """
        host, port = self.primary_address(sentinel or self._sentinels_to_ask()[0])
        address = socket.gethostbyname(host), port
        return next(each for each in self.servers if each.address == address)

    def primary_state(self, sentinel: Member) -> dict[str, str]:
        """Return the fields of a Sentinel's reply to SENTINEL MASTER.

        Args:
            sentinel: The Sentinel to ask.

        Raises:
            ClientError: The Sentinel cannot be reached, or replies with an error.
        """
        return parse_pairs(sentinel.call("SENTINEL", "MASTER", GROUP_NAME))

    def member_states(self, sentinel: Member, kind: str) -> list[dict[str, str]]:
        """Return the fields that a Sentinel reports for each replica, or for each other Sentinel.

        Args:
            sentinel: The Sentinel to ask.
            kind: The subcommand of SENTINEL: ``"REPLICAS"`` or ``"SENTINELS"``.

        Raises:
            ClientError: The Sentinel cannot be reached, or replies with an error.
        """
        return [parse_pairs(each) for each in sentinel.call("SENTINEL", kind, GROUP_NAME)]

    def wait_for_failover(self, old: Member, timeout_s: float = STABLE_S) -> Member:
        """Wait until all live Sentinels report the same new primary, and return that server.

        Args:
            old: The primary that is to be replaced.
            timeout_s: How long to wait, in seconds.

        Raises:
            WaitTimeoutError: They do not agree on a new primary after ``timeout_s``.
            ClientError: A running member cannot be reached, or replies with an error.
        """

        def is_replaced() -> bool:
            new, *others = {self.primary(each) for each in self._sentinels_to_ask()}
            return not others and new is not old and new.can_answer and _is_primary(new)

        wait_until(is_replaced, timeout_s, f"{old.name} is replaced as the primary")
        return self.primary()

    def is_stable(self) -> bool:
        """Return whether all running servers follow one primary, and all Sentinels see that.

        Raises:
            ClientError: A running member cannot be reached, or replies with an error.
        """
        primary = self.primary()
        servers = [each for each in self.servers if each.can_answer]
        return (
            primary in servers
            and _is_followed(primary, servers)
            and all(self._sees(each, primary, len(servers) - 1) for each in self.live_sentinels())
        )

    def _sees(self, sentinel: Member, primary: Member, replica_count: int) -> bool:
        # The flags are exactly the role only if an instance is connected and not down.
        replicas = [e for e in self.member_states(sentinel, "REPLICAS") if e["flags"] == "slave"]
        peers = [e for e in self.member_states(sentinel, "SENTINELS") if e["flags"] == "sentinel"]
        return (
            self.primary(sentinel) is primary
            and self.primary_state(sentinel)["flags"] == "master"
            and [each["master-link-status"] for each in replicas] == ["ok"] * replica_count
            and len(peers) == len(self.live_sentinels()) - 1
        )


class LocalRaftGroup(LocalGroup):
    """The members of a Raft group."""

    def __init__(
        self,
        members: Sequence[Program | NodeSpec] = (PYREDIS,) * 3,
        *,
        election_timeout_ms: int = 1000,
        directives: Iterable[str] = (),
        folder: Path | None = None,
    ) -> None:
        """Prepare the members, without starting them.

        Args:
            members: The program or the ``NodeSpec`` of each member.
            election_timeout_ms: The directive ``raft-election-timeout``, in milliseconds.
            directives: Lines of redis.conf for all members.
            folder: Where each node gets a subdirectory. By default a temporary directory, which
                ``close`` removes.

        Raises:
            OSError: No port is free, or the files cannot be written.
        """
        nodes = layout.raft_group(_placed(members), election_timeout_ms, directives)
        super().__init__(nodes, folder)

    def is_stable(self) -> bool:
        """Return whether all running members follow one leader, may vote, and have its data.

        Raises:
            ClientError: A running member cannot be reached, or replies with an error.
        """
        states = [each.info("raft") for each in self.servers if each.can_answer]
        return any(all(_has_caught_up(each, leader) for each in states) for leader in states)

    def primary(self, timeout_s: float = STABLE_S) -> Member:
        """Wait until a running member leads, and return it.

        Args:
            timeout_s: How long to wait, in seconds.

        Raises:
            WaitTimeoutError: There is not exactly one leader after ``timeout_s``.
            ClientError: A running member cannot be reached, or replies with an error.
        """
        leaders: list[Member] = []

        def has_leader() -> bool:
            leaders[:] = [each for each in self.servers if each.can_answer and _is_primary(each)]
            return len(leaders) == 1

        wait_until(has_leader, timeout_s, "the group has one leader")
        return leaders[0]


def follows(replica: Member, primary: Member) -> bool:
    """Return whether ``replica`` has finished its synchronization with ``primary``."""
    role = replica.call("ROLE")
    host = primary.node.peer_host.encode()
    return bool(role[:4] == [b"slave", host, primary.port, b"connected"])


def _has_caught_up(member: dict[str, str], leader: dict[str, str]) -> bool:
    """Return whether a Raft member may vote and has a leader's data, by their INFO fields."""
    return (
        member["raft_leader"] == leader["raft_id"]
        and member["raft_may_vote"] == "1"
        and member["raft_applied_index"] == leader["raft_last_index"]
    )


def _is_primary(server: Member) -> bool:
    return bool(server.call("ROLE")[0] == b"master")


def _is_followed(primary: Member, servers: Iterable[Member]) -> bool:
    return _is_primary(primary) and all(e is primary or follows(e, primary) for e in servers)


def _placed(programs: Iterable[Program | NodeSpec]) -> list[NodeSpec]:
    return [
        each if isinstance(each, NodeSpec) else NodeSpec(each, free_port()) for each in programs
    ]
