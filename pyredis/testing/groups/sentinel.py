"""``SentinelGroup``: a primary, its replicas and Sentinels inside a test."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from pyredis.base.quorum import majority
from pyredis.config.kinds import quoted
from pyredis.sentinel.configuration import DIRECTIVES
from pyredis.sentinel.model.actions import Resolved
from pyredis.sentinel.rules.monitoring import is_in_contact
from pyredis.sentinel.server.kind import SentinelKind
from pyredis.sentinel.server.service import SentinelNode
from pyredis.testing.directives import as_text, directive_name, settings_of
from pyredis.testing.errors import UsageError
from pyredis.testing.groups.group import (
    FAILURE_TIMEOUT_MS,
    GroupNode,
    check_count,
    check_directives,
    check_no_task_waits,
    ports_from,
)
from pyredis.testing.groups.named import NamedGroup
from pyredis.testing.groups.network import FOREVER_MS, LOCAL_NAMES, Links
from pyredis.testing.node import HOST

if TYPE_CHECKING:
    import redis

    from pyredis.engine.engine import Engine
    from pyredis.sentinel.model.group import Group as View
    from pyredis.server.assembly import Ports

_SCRIPTS: Final = ("notification-script", "client-reconfig-script")
_OF_ALL_NODES: Final = ("ha-extensions", "ha-data-wait")
_TIMEOUTS_MS: Final = {"down-after-milliseconds": FAILURE_TIMEOUT_MS, "failover-timeout": 10_000}


class SentinelGroup(NamedGroup):
    """A primary, its replicas and Sentinels in the process of the test, each on a real port.

    The group is ready when it has been created, and runs until ``close``. Use it in ``with`` or
    ``async with``. A failover takes its real time::

        with SentinelGroup() as group:
            client = group.client()
            client.set("key", "value")
            group.primary.kill()
            group.settle()  # about seven seconds
            assert client.get("key") == b"value"

    ``down-after-milliseconds`` is 5 seconds and ``failover-timeout`` 10 seconds; Redis' own
    defaults are 30 and 180 seconds. A test of retries should set the values of production.

    The data nodes are named ``node-1`` (the first primary), ``node-2`` and so on, and the Sentinels
    ``sentinel-1`` and so on; see ``GroupNode``. Unless a fault is in the way, a write has reached
    the replicas before the next command runs. The Sentinels never enter TILT mode, so a debugger
    or a patched clock does not disable them, and they run no scripts. All nodes use Redis'
    algorithms, unless ``ha_extensions`` is given.

    Args:
        replicas: The number of replicas.
        sentinels: The number of Sentinels.
        name: The name under which the Sentinels monitor the primary.
        quorum: The number of Sentinels that must see the primary down; by default a majority.
        password: The password of the data nodes. The nodes and ``client()`` use it.
        sentinel_password: The password of the Sentinels.
        users: ACL users of the data nodes, as ``{"reader": "on >secret ~* +@read"}``.
        tls: Serve only TLS on all ports, as for ``Server``.
        port: The port of ``node-1``; the other data nodes get the next ones. By default free ports.
        sentinel_port: The same for the Sentinels.
        speed: Make ``failover``, ``switch_primary`` and ``settle`` up to this many times faster,
            by moving the clock as ``time.advance`` does. Other clients may then miss the outage.
        config: Directives of redis.conf for the data nodes, and options of sentinel.conf without
            the group's name: ``{"min-replicas-to-write": 1, "down-after-milliseconds": 30000}``.
        sentinel_config: Directives of redis.conf for the Sentinels, such as ``user``.
        **directives: More of ``config``, with underscores for hyphens.

    Raises:
        UsageError: An option or a directive is unknown or invalid, or a port is taken.
        ImportError: ``tls`` needs trustme, which is not installed.
    """

    def __init__(
        self,
        *,
        replicas: int = 2,
        sentinels: int = 3,
        name: str = "mymaster",
        quorum: int | None = None,
        password: str | None = None,
        sentinel_password: str | None = None,
        users: Mapping[str, str] | None = None,
        tls: bool = False,
        port: int = 0,
        sentinel_port: int = 0,
        speed: int = 1,
        config: Mapping[str, Any] | None = None,
        sentinel_config: Mapping[str, Any] | None = None,
        **directives: Any,
    ) -> None:
        check_count("replicas", replicas, 0)
        check_count("sentinels", sentinels, 1)
        self._quorum = majority(sentinels) if quorum is None else quorum
        check_count("quorum", self._quorum, 1)
        if "," in name:
            raise UsageError("name must have no comma, or the Sentinels never find each other.")
        self._name = name
        self._ports = ports_from("port", port, 1 + replicas)
        self._sentinel_ports = ports_from("sentinel_port", sentinel_port, sentinels)
        for_nodes = {**(config or {}), **directives}
        for_sentinels = dict(sentinel_config or {})
        self._options = _take_sentinel_options(for_nodes) | _take_sentinel_options(for_sentinels)
        self._sentinel_settings = settings_of(sentinel_password, None, for_sentinels)
        check_directives(self._sentinel_settings)
        super().__init__(settings_of(password, users, for_nodes), tls=tls, speed=speed)

    def _add_nodes(self, settings: dict[str, Any]) -> None:
        first = self._add("node-1", self._ports[0], settings)
        for number, port in enumerate(self._ports[1:], 2):
            self._add(f"node-{number}", port, settings | {"replicaof": (HOST, first.port)})
        name = quoted(self._name)
        lines = [f"monitor {name} {HOST} {first.port} {self._quorum}"]
        login = dict(zip(("auth-user", "auth-pass"), self._credentials, strict=False))
        for option, value in (login | _TIMEOUTS_MS | self._options).items():
            subject = name if DIRECTIVES[option].usage.startswith("GROUP") else ""
            words = value if isinstance(value, (list, tuple)) else [value]
            lines.append(" ".join([option, subject, *(quoted(as_text(each)) for each in words)]))
        shared = {k: v for k, v in settings.items() if k.startswith("tls-") or k in _OF_ALL_NODES}
        for number, port in enumerate(self._sentinel_ports, 1):
            own = shared | self._sentinel_settings | {"sentinel": lines}
            self._add(f"sentinel-{number}", port, own, _InProcessSentinel)

    def _id_of(self, node: GroupNode) -> str:
        parts = node._node.parts
        return parts.service.machine.settings.my_id if isinstance(parts, SentinelNode) else ""

    def _form(self) -> None:
        """Let the Sentinels' first INFO find the replicas; the next one comes ten seconds later."""
        primary, *replicas = self._nodes[: len(self._ports)]
        for sentinel in self.sentinels:
            sentinel._node.pause()
        self._simulate_until(
            lambda: "" if all(n._follows(primary) for n in replicas) else "replication has failed"
        )
        for sentinel in self.sentinels:
            sentinel._node.resume()

    # Nodes

    @property
    def primary(self) -> GroupNode:
        """The primary that the Sentinels have chosen last. It may have been killed since.

        Raises:
            UsageError: A Sentinel no longer monitors this group, or the group has been closed.
        """
        with self._runtime.lock:
            self._runtime.check_open()
            views = map(self._view, self.sentinels)
            port = max(views, key=lambda view: view.config_epoch).announced_primary.port
        for node in self._nodes:
            if node.port == port:
                return node
        raise UsageError(f"The Sentinels monitor port {port}, which is not in this group.")

    @property
    def replicas(self) -> list[GroupNode]:
        """All data nodes except ``primary``, whether they are running or not.

        Raises:
            UsageError: A Sentinel no longer monitors this group, or the group has been closed.
        """
        primary = self.primary
        return [node for node in self._nodes[: len(self._ports)] if node is not primary]

    @property
    def sentinels(self) -> list[GroupNode]:
        """The Sentinels."""
        return self._nodes[len(self._ports) :]

    # Failovers

    def switch_primary(self, *, coordinated: bool = False) -> GroupNode:
        """Make a replica the primary with SENTINEL FAILOVER, and return it.

        As with Redis, nobody tells the old primary at first. For about ten seconds it still
        acknowledges the writes of its clients, and these writes are lost. Then it becomes a
        replica, and closes its client connections. The call returns when all Sentinels have seen
        that, after about twenty seconds unless the group has a ``speed``.

        Args:
            coordinated: Send SENTINEL FAILOVER COORDINATED, with which the primary hands over
                without losing a write. Valkey's Sentinel has that option, but Redis' does not.

        Raises:
            UsageError: No Sentinel reaches the primary, the Sentinels refuse or abort the switch,
                or the group has been closed; or the call would block other tasks, which need
                ``asyncio.to_thread``.
            ImportError: A ``speed`` needs time-machine, which is not installed.
        """
        check_no_task_waits("asyncio.to_thread(group.switch_primary)")
        with self._changing():
            old = self.primary
            leader = next((each for each in self.sentinels if each._reaches(old)), None)
            if leader is None:
                raise UsageError(f"No Sentinel reaches {old.name}; call settle() to replace it.")
            options = ["COORDINATED"] if coordinated else []
            old._node.report_fault("switch_primary")
            leader._call("SENTINEL", "FAILOVER", self._name, *options)
        self.settle()
        if self.primary is old:
            raise UsageError(f"The switch was aborted; see the log of {leader.name}.")
        return self.primary

    # Clients

    def replica_client(self, **options: Any) -> redis.Redis:
        """Return a new client that reads from the replicas: ``Sentinel.slave_for``.

        Args:
            **options: As for ``sentinel_client``.

        Raises:
            UsageError: An option is unknown or sets the address, or the group has been closed.
            ImportError: redis-py is not installed.
        """
        sentinel: Any = self.sentinel_client(**options)
        return self._remember(sentinel.slave_for(self._name))

    # The state of the group

    def _discovery_nodes(self) -> list[GroupNode]:
        return self.sentinels

    def _view(self, sentinel: GroupNode) -> View:
        views = _views(sentinel)
        if self._name not in views:
            raise UsageError(f"{sentinel.name} no longer monitors {self._name!r}.")
        return views[self._name]

    def _login(self, node: GroupNode) -> tuple[str, ...]:
        if node.role != "sentinel":
            return super()._login(node)
        password = node._node.engine.config.requirepass
        return (password,) if password else ()

    def _failure_timeout_ms(self) -> int:
        return max(self._view(each).settings.down_after_ms for each in self.sentinels)

    def _settle_limit_ms(self) -> int:
        # After an attempt that has failed, Sentinels wait for twice the failover timeout.
        timeout_ms = max(self._view(each).settings.failover_timeout_ms for each in self.sentinels)
        return super()._settle_limit_ms() + 2 * timeout_ms

    def _why_down(self) -> str:
        """Return why a failed primary has not been replaced, or "" if none has failed."""
        primary = self.primary
        far = [each for each in self.sentinels if each.is_running and not each._reaches(primary)]
        needed = max(self._quorum, majority(len(self.sentinels)))
        if len(far) < needed and primary.is_running and primary.role == "primary":
            return ""
        reason = f"the Sentinels have not replaced {primary.name}"
        votes = max(sum(map(each._reaches, self.sentinels)) for each in self.sentinels)
        if votes < needed:
            return f"{reason}; a leader needs {needed} of their votes, and can get {votes}"
        if not any(each.is_running for each in self.replicas):
            return f"{reason}; no replica is running"
        return reason

    def _why_unsettled(self) -> str:
        if reason := self._why_down():
            return reason
        primary = self.primary
        near = [each for each in self.sentinels if each._reaches(primary)]
        replicas = [each for each in self.replicas if each._reaches(primary)]
        for replica in replicas:
            if not replica._follows(primary):
                return f"{replica.name} does not replicate {primary.name}"
        for sentinel in near:
            view = self._view(sentinel)
            if view.failover.is_active or view.primary.port != primary.port:
                return f"{sentinel.name} has not finished the failover"
            # A later failover needs current reports of the replicas, and the votes of the peers.
            ports = {sentinel.port, *(each.port for each in filter(is_in_contact, view.members()))}
            synced = {each.port for each in view.replicas.values() if each.report.is_synced}
            for node in (primary, *replicas, *near):
                must_sync = node in replicas and not self._network.lag_ms(node._node)
                if sentinel._reaches(node) and (
                    node.port not in ports or (must_sync and node.port not in synced)
                ):
                    return f"{sentinel.name} does not see {node.name} in its role"
        return ""


class _InProcessSentinel(SentinelKind):
    """A Sentinel in the process of a test. It resolves no host names and runs no scripts."""

    def __init__(self, links: Links) -> None:
        super().__init__(self)
        self._node = links.node

    def assemble(self, engine: Engine, ports: Ports) -> SentinelNode:
        node = super().assemble(engine, ports)
        self._service = node.service
        # A breakpoint, a slow test or freezegun would otherwise stop all failovers for 30 seconds.
        node.service.machine.shared.periods.tilt_trigger_ms = FOREVER_MS
        return node

    def resolve(self, name: str) -> None:
        addresses = (HOST,) if name in LOCAL_NAMES else ()
        self._node.later(self._service.deliver, Resolved(name, addresses))

    def can_run(self, path: str) -> bool:
        return False

    def run_script(self, job: int, argv: tuple[str, ...]) -> None:
        raise AssertionError("no script can be configured")

    def kill_script(self, job: int) -> None:
        raise AssertionError("no script can be configured")

    def exit(self, status: int) -> None:
        self._node.kill()


def _views(sentinel: GroupNode) -> Mapping[str, View]:
    """Return what a Sentinel knows of each group that it monitors, by the group's name."""
    parts = sentinel._node.parts
    assert isinstance(parts, SentinelNode)
    return parts.service.machine.groups


def _take_sentinel_options(given: dict[str, Any]) -> dict[str, Any]:
    """Remove the options of ``sentinel`` lines from ``given``, and return them by name."""
    options = {}
    for key in list(given):
        name = directive_name(key)
        if name in _SCRIPTS:
            raise UsageError(f"The option {name!r} needs a Sentinel process; see pyredis.local.")
        if name in ("monitor", "myid"):
            raise UsageError(f"The option {name!r} cannot be given: the group sets it.")
        if name in DIRECTIVES and name != "rename-command":  # that is also a directive of servers
            options[name] = given.pop(key)
    return options
