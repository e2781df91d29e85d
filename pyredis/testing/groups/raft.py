"""``RaftGroup``: the members of a Raft group inside a test."""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping
from typing import Any, NoReturn

from pyredis.raft.extensions.recovery import Phase
from pyredis.raft.server.node import RaftKind, RaftNode
from pyredis.raft.server.service import Service
from pyredis.testing.directives import settings_of
from pyredis.testing.errors import UsageError
from pyredis.testing.groups.group import GroupNode, check_no_task_waits, ports_from
from pyredis.testing.groups.named import NamedGroup
from pyredis.testing.listener import bind
from pyredis.testing.node import HOST


class RaftGroup(NamedGroup):
    """A Raft group in the process of the test, with each member on a real port.

    It loses no acknowledged write. It is used like a ``SentinelGroup``, and has the same clients,
    since every member answers the commands with which they find a primary::

        with RaftGroup() as group:
            client = group.client()
            client.set("key", "value")
            group.failover()
            assert client.get("key") == b"value"

    The members are named ``node-1`` (the first leader), ``node-2`` and so on; see ``GroupNode``.
    None can ``lag``, and one that restarts without its data copies it from the leader.

    Args:
        members: The number of members: 1, 3, 5 or 7.
        name: The name under which clients ask for the leader (``raft-group-name``).
        password: The password of the members. They and ``client()`` use it.
        users: ACL users, as ``{"reader": "on >secret ~* +@read"}``.
        tls: Serve only TLS on all ports, as for ``Server``.
        port: The port of ``node-1``; the others get the next ones. By default free ports.
        speed: Make ``failover``, ``switch_primary`` and ``settle`` up to this many times faster,
            by moving the clock as ``time.advance`` does. Other clients may then miss the outage.
        config: Directives of redis.conf, such as ``{"raft-election-timeout": 300}``.
        **directives: More of ``config``, with underscores for hyphens.

    Raises:
        UsageError: An option or a directive is unknown or invalid, or a port is taken.
        ImportError: ``tls`` needs trustme, which is not installed.
    """

    def __init__(
        self,
        *,
        members: int = 3,
        name: str = "mymaster",
        password: str | None = None,
        users: Mapping[str, str] | None = None,
        tls: bool = False,
        port: int = 0,
        speed: int = 1,
        config: Mapping[str, Any] | None = None,
        **directives: Any,
    ) -> None:
        if type(members) is not int or members not in (1, 3, 5, 7):
            raise UsageError(f"The option members must be 1, 3, 5 or 7, not {members!r}.")
        self._ports = ports_from("port", port, members)
        settings = settings_of(password, users, {**(config or {}), **directives})
        self._name = settings.setdefault("raft-group-name", name)
        self._awaited_index: dict[int, int] = {}  # by term: the entry that ``settle`` waits for
        super().__init__(settings, tls=tls, speed=speed)

    def _add_nodes(self, settings: dict[str, Any]) -> None:
        sockets = [self._cleanup.enter_context(bind(HOST, port)) for port in self._ports]
        settings["raft-nodes"] = tuple(f"{HOST}:{each.getsockname()[1]}" for each in sockets)
        for number, sock in enumerate(sockets, 1):
            self._nodes.append(
                _Member(self, f"node-{number}", sock, settings, lambda _: RaftKind(HOST.__eq__))
            )

    def _form(self) -> None:
        """Let the first member win the first election, with any seed."""
        self._simulate_until(
            lambda: "" if all(map(_may_vote, self._nodes)) else "it has not formed"
        )
        _service(self._nodes[0]).raft.election_deadline_ms = 0
        self._runtime.ready.append(self._nodes[0]._node)

    @property
    def primary(self) -> GroupNode:
        """The leader, which may have been killed or cut off.

        Raises:
            UsageError: No member leads, or the group has been closed.
        """
        with self._runtime.lock:
            self._runtime.check_open()
            if (leader := self._leader()) is None:
                raise UsageError("No member leads the group; call settle() first.")
            return leader

    @property
    def replicas(self) -> list[GroupNode]:
        """All members except ``primary``, whether they are running or not.

        Raises:
            UsageError: No member leads, or the group has been closed.
        """
        primary = self.primary
        return [node for node in self._nodes if node is not primary]

    def switch_primary(self) -> GroupNode:
        """Let the leader hand over to a follower (FAILOVER), and return the new leader.

        Raises:
            UsageError: No leader is running, the switch is refused or aborted, or the group has
                been closed; or the call would block other tasks, which need ``asyncio.to_thread``.
            ImportError: A ``speed`` needs time-machine, which is not installed.
        """
        check_no_task_waits("asyncio.to_thread(group.switch_primary)")
        with self._changing():
            old = self.primary
            old._node.report_fault("switch_primary")
            old._call("FAILOVER")
        self.settle()
        if self.primary is old:
            raise UsageError(f"The switch was aborted; see the log of {old.name}.")
        return self.primary

    def _discovery_nodes(self) -> list[GroupNode]:
        # The first leader comes last, since redis-py retries a dead address for seconds.
        return self._nodes[::-1]

    def _leader(self) -> GroupNode | None:
        latest = max(self._nodes, key=lambda node: _service(node).machine.leading_term)
        return latest if _service(latest).machine.leading_term else None

    def _failure_timeout_ms(self) -> int:
        return 2 * _service(self._nodes[0]).raft.election_timeout_ms

    def _until(self, why_not: Callable[[], str]) -> Generator[str]:
        self._awaited_index.clear()
        yield from super()._until(why_not)

    def _why_unsettled(self) -> str:
        leader = self._leader()
        if not leader or sum(map(leader._reaches, self._nodes)) < _service(leader).raft.majority:
            return "no leader has a majority"
        own = _service(leader)
        if not own.is_serving or own.machine.transfer.is_active:
            return f"{leader.name} does not serve clients"
        # Followers learn of a commit with the next message, so beside a steady writer they never
        # have applied the latest entry. Entries that are added during the wait do not count.
        index = self._awaited_index.setdefault(own.machine.leading_term, own.raft.log.last_index)
        for node in filter(leader._reaches, self._nodes):
            follows = _service(node).raft.leader_id == own.raft.me
            has_applied_all = _service(node).dataset.applied_index >= index
            if not (follows and has_applied_all and _may_vote(node)):
                return f"{node.name} has not caught up with {leader.name}"
        return ""


class _Member(GroupNode):
    """A member of a ``RaftGroup``."""

    def lag(self, *duration: object, **options: object) -> NoReturn:
        raise UsageError("A member of a Raft group cannot lag; pause it, or use a partition.")

    def restart(self, *, keep_data: bool = True) -> None:
        with self._group._changing():
            self._node.kill()  # Its log has all acknowledged writes, and no other may be saved.
            super().restart(keep_data=keep_data)


def _service(node: GroupNode) -> Service:
    parts = node._node.parts
    assert isinstance(parts, RaftNode)
    return parts.service


def _may_vote(node: GroupNode) -> bool:
    return _service(node).machine.recovery.phase is Phase.RECOVERED
