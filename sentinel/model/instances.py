"""The state that Sentinel keeps for each monitored instance (Redis: ``sentinelRedisInstance``).

A ``MonitoredNode`` is a data node: the primary of a group, or one of its replicas. The group
decides which role it should have (``group.primary is node``); the role that the server itself
reports is in ``report``. A failover can therefore exchange roles without losing connections or
state.

A ``Peer`` is another Sentinel that monitors the same group.

In this package *down* means SDOWN, this Sentinel's own view. ODOWN is ``group.odown_since_ms``.
"""

from enum import Enum
from typing import Final

from pyredis.protocol.client.replies import Failure, Reply
from pyredis.sentinel.model.info import Report
from pyredis.sentinel.model.links import Link
from pyredis.sentinel.model.votes import Vote

DUE_NOW: Final = 0
"""A time long past. As a deadline, or as the time of the last request, it makes a request due."""

_ERROR_MAX: Final = 400  # characters


class Reconf(Enum):
    """A replica's progress in switching to the new primary. The values are Redis' flag names."""

    NONE = ""
    SENT = "reconf_sent"  # SLAVEOF was sent
    IN_PROGRESS = "reconf_inprog"  # INFO names the new primary
    DONE = "reconf_done"  # its replication link to the new primary is up


class Instance:
    """A monitored data node or Sentinel, with the link to it."""

    def __init__(self, now_ms: int, name: str, link: Link) -> None:
        self.name = name
        self.link = link
        self.run_id = ""  # A data node's run ID is empty until its first INFO.
        self.info_ip = ""  # the address from which a data node's last INFO came
        self.aliases: set[tuple[str, int]] = set()  # other IP addresses with the same run ID
        self.down_since_ms: int | None = None
        self.up_since_ms = now_ms  # when it was added, or last left SDOWN
        self.last_down_ms = 0  # when it last became SDOWN; 0 if never
        self.hello_due_ms = DUE_NOW

    @property
    def host(self) -> str:
        """The host name or IP address under which the instance was configured or discovered."""
        return self.link.host

    @property
    def ip(self) -> str:
        """The instance's IP address, or its host name until that has been resolved."""
        return self.link.ip or self.host

    @property
    def port(self) -> int:
        """The port on which the instance listens."""
        return self.link.port

    @property
    def is_down(self) -> bool:
        """Whether the instance is subjectively down (SDOWN)."""
        return self.down_since_ms is not None

    def is_at(self, host: str, port: int, run_id: str = "") -> bool:
        """Return whether this is the server at that address, or the one with that run ID.

        Names are compared by their last known IP addresses; no lookup is started.
        """
        link = self.link
        if (port == link.port and host == link.host) or (run_id and run_id == self.run_id):
            return True
        addresses = link.names.addresses
        for own_host, own_port in ((link.host, link.port), *self.aliases):
            if port == own_port and (
                host.lower() == own_host.lower()
                or any(ip in addresses(own_host) for ip in addresses(host))
            ):
                return True
        return False

    def is_same(self, other: Instance) -> bool:
        """Return whether both entries refer to one server. Different run IDs rule that out."""
        if self.run_id and other.run_id and self.run_id != other.run_id:
            return False
        if self.has_moved or other.has_moved:
            return self.is_at(other.host, other.port)
        return self.is_at(other.host, other.port, other.run_id)

    @property
    def has_moved(self) -> bool:
        """Whether its name no longer leads to the sender of its last INFO, and so of ``run_id``."""
        return bool(self.info_ip) and self.info_ip not in self.link.names.addresses(self.host)


class MonitoredNode(Instance):
    """A monitored data node: a primary or a replica."""

    def __init__(self, now_ms: int, name: str, link: Link) -> None:
        super().__init__(now_ms, name, link)
        self.report = Report()  # its last INFO
        self.reported_ms: int | None = None  # when that INFO arrived
        # Redis forgets each INFO at a switch. Here only the rules ignore the older INFO, since the
        # extensions need it.
        self.is_report_since_switch = False
        self.shown_run_id = ""  # ``run_id``, if an INFO has confirmed it since the last switch
        self.info_asked_ms = 0  # when the last INFO was requested
        self.info_requested_ms = DUE_NOW  # the latest request, which may be unanswered
        self.role_since_ms = now_ms  # since when it has reported its present role
        self.follows_since_ms = now_ms  # since when it has followed its present primary
        self.rebooted_ms: int | None = None  # when its last restart as the primary was seen
        self.promoted_ms: int | None = None  # the last INFO before this process was promoted
        self.has_shared_history = False  # this process has had a replication ID of the group
        self.was_primary = False  # it is a former primary of the group
        self.awaits_demotion = False  # a former primary that has not reported the replica role
        self.reconf = Reconf.NONE
        self.is_killing_script = False  # SCRIPT KILL was sent during the present SDOWN
        self.writes_paused = False  # we have sent CLIENT PAUSE WRITE, which also blocks PUBLISH
        self.commanded_ms = 0  # when ``transact`` was last called
        self.command_error = ""  # its error reply to our last SLAVEOF or FAILOVER; empty if none
        self._report_at_reply: Report | None = None  # None until it has replied to ``transact``

    def start_afresh(self, now_ms: int) -> None:
        """Restart this server's waits and forget its INFO, because its group has a new primary."""
        link = self.link
        if link.ping_pending_since_ms is not None:
            link.ping_pending_since_ms = now_ms
        if self.is_down:
            self.down_since_ms = None
            self.up_since_ms = now_ms
        # The replicas still follow the old primary. The leader gets ``failover-timeout`` to change
        # that, a few at a time, before any other Sentinel corrects them.
        self.role_since_ms = self.follows_since_ms = now_ms
        self.shown_run_id = ""
        self.is_report_since_switch = False
        self.info_requested_ms = DUE_NOW

    @property
    def info_ms(self) -> int | None:
        """When the last INFO arrived, or None if none has since the last switch."""
        return self.reported_ms if self.is_report_since_switch else None

    def address_of(self, replica: MonitoredNode) -> tuple[str, int]:
        """Return the address under which this primary lists a replica; FAILOVER TO needs it."""
        listed = (address for address in self.report.replicas if replica.is_at(*address))
        return next(listed, (replica.ip, replica.port))

    @property
    def is_rebooting(self) -> bool:
        """Whether the server has restarted as the primary and has not answered PONG since."""
        return self.rebooted_ms is not None and self.link.pong_ms <= self.rebooted_ms

    def info_due_ms(self, period_ms: int) -> int:
        """Return when INFO is due: a period after the last reply, or an unanswered request."""
        if self.info_requested_ms == DUE_NOW:
            return DUE_NOW
        if self.info_requested_ms >= self.link.commands.since_ms:
            return max(self.info_requested_ms, self.info_ms or 0) + period_ms
        return DUE_NOW if self.info_ms is None else self.info_ms + period_ms

    def has_reported(self, since_ms: int) -> bool:
        """Return whether an INFO has arrived since ``since_ms``, on the current connection.

        An earlier connection may have led to another process.
        """
        since_ms = max(since_ms, self.link.commands.since_ms)
        return self.reported_ms is not None and self.reported_ms >= since_ms

    def transact(self, now_ms: int, *commands: tuple[str, ...]) -> None:
        """Send commands in MULTI and EXEC, and keep the errors that prevent a change of role."""
        errors: list[str] = []

        def note_error(now_ms: int, reply: Reply) -> None:
            if isinstance(reply, Failure):
                errors.append(str(reply))

        def on_exec_reply(now_ms: int, reply: Reply) -> None:
            note_error(now_ms, reply)  # EXECABORT; the reply to the rejected command has the cause
            results = reply if type(reply) is list else []
            for command, result in zip(commands, results, strict=False):
                if command[0] == "SLAVEOF" or command[:2] == ("FAILOVER", "TO"):
                    note_error(now_ms, result)
            first_and_last = dict.fromkeys(errors[:1] + errors[-1:])  # without a duplicate
            self.command_error = " / ".join(first_and_last)[:_ERROR_MAX]
            self._report_at_reply = self.report

        self.commanded_ms = now_ms
        self.command_error = ""
        self._report_at_reply = None
        for command in (("MULTI",), *commands):
            self.link.request(*command, on_reply=note_error)
        self.link.request("EXEC", on_reply=on_exec_reply)

    @property
    def shows_result(self) -> bool:
        """Whether ``report`` is later than the reply to ``transact``, and so shows its effect."""
        return self._report_at_reply is not None and self.report is not self._report_at_reply


class Peer(Instance):
    """Another Sentinel that monitors the group. Its ``name`` is its Sentinel ID."""

    def __init__(self, now_ms: int, run_id: str, link: Link) -> None:
        super().__init__(now_ms, run_id, link)
        self.run_id = run_id
        self.last_hello_ms = now_ms  # when its last hello came
        self.announced_ms = now_ms  # the last hello with the address that we use
        self.asked_ms = DUE_NOW  # when we last sent IS-MASTER-DOWN-BY-ADDR
        self.asked_epoch = 0  # the epoch in which that request asked for a vote; 0 if it did not
        self.answered_ms = DUE_NOW  # when the peer last answered such a request
        self.reports_sdown = False  # its last reply reported the primary as SDOWN
        self.reported_vote = Vote()  # its last vote that we know of


def node_name(host: str, port: int) -> str:
    """Return the name of a data node: ``1.2.3.4:6379`` or ``[::1]:6379``."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
