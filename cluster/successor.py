"""A primary that ends has a replica take its place first, so that its slots are always served.

    SHUTDOWN, SIGTERM --> writes wait --> the best replica is told: CLUSTER FAILOVER
        --it is the primary now--> writes are sent there (MOVED), and this node ends
        --it refuses, is gone, or is not done in time--> the next one
        --there is none left--> this node ends as it always did

The replica is asked as an operator would ask it, by its port for clients, so it may be of any make.
All that follows is an ordinary handover (``handover.py``), in which nothing is lost. It may take as
long as ``shutdown-timeout`` allows.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cluster import internal
from cluster.handover import LIMIT_MS
from cluster.health import has_majority
from cluster.nodes import Health
from pyredis.engine.machine_part import MachinePart
from pyredis.node.shutdown import PAUSE
from pyredis.ports.machine import Close, Connect, Connected, Lost, Received, Send
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from cluster.nodes import Node
    from cluster.service import Service
    from pyredis.ports.machine import Event

LONG_LINE_BYTES: Final = 4096


class Successor(MachinePart):
    """The replica that is to take over before this node ends."""

    def __init__(self, service: Service) -> None:
        super().__init__(service.engine)
        self._cluster = service.cluster
        self._notices = service.notices
        self._asked: Node | None = None
        self._tried: set[str] = set()
        self._link = 0  # to whom we ask
        self._unread = b""
        self._end_ms = 0
        self._are_sent_away = False  # clients whose writes have waited

    def is_possible(self) -> bool:
        """Whether a replica can take over, or is about to."""
        cluster = self._cluster
        return (
            self.engine.config.auto_failover_on_shutdown != "no"
            and cluster.myself.is_voter
            and has_majority(cluster)
            and (self._asked is not None or bool(self._candidates()))
        )

    @property
    def has_taken_over(self) -> bool:
        """Whether the replica has our place."""
        return self._asked is not None and not self._cluster.myself.is_voter

    def send_away(self) -> bool:
        """Let clients whose writes have waited be sent there; returns whether that is done."""
        if not self._are_sent_away:
            self._are_sent_away = True
            if (primary := self._cluster.myself.primary) is not None:
                self._notices.tell_end(primary)
            self.engine.serving.lift_pause(PAUSE)
            return False
        return True

    def begin(self) -> None:
        """Ask the best replica."""
        self._ask_next()

    def stop(self) -> None:
        """This node stays after all: ask nobody else. Who has been asked may still take over."""
        self._stop_asking()
        self._tried.clear()
        self._are_sent_away = False

    def _candidates(self) -> list[Node]:
        """All that could take over and were not asked yet, the best one first."""
        found = [
            node
            for node in self._cluster.replicas(self._cluster.myself)
            if node.health is Health.OK
            and node.is_connected
            and not node.never_leads
            and node.id not in self._tried
        ]
        return sorted(found, key=lambda node: (-node.offset, node.id))

    def _ask_next(self) -> None:
        self._stop_asking()
        candidates = self._candidates()
        if not candidates or not self.is_possible():
            return
        node = self._asked = candidates[0]
        self._tried.add(node.id)
        self._link += 1
        self._unread = b""
        self._end_ms = self.engine.steady_ms + LIMIT_MS
        self.link_actions.append(Connect(self._link, *internal.address(self._cluster, node)))
        self.engine.log("notice", f"Replica {node.id} is to take over before this node ends.")
        self.schedule()

    def _stop_asking(self) -> None:
        if self._asked is not None:
            self._asked = None
            self.link_actions.append(Close(self._link))
            self.schedule(False)

    # As a part with links

    def deadline(self) -> int | None:
        """When the one that was asked has had its time."""
        return None if self._asked is None else self._end_ms

    def deliver(self, event: Event) -> None:
        """Something has come from the one that was asked, or its time is over."""
        node = self._asked
        if node is None or getattr(event, "link", self._link) != self._link:
            return
        if isinstance(event, Connected):
            self._say(node)
        elif isinstance(event, Received):
            self._hear(node, event.data)
        elif isinstance(event, Lost) or self.engine.steady_ms >= self._end_ms:
            self._ask_next()

    def _say(self, node: Node) -> None:
        login = internal.login(self._cluster, node)
        requests = encode_command((b"AUTH", *login)) if login else b""
        requests += encode_command((b"CLUSTER", b"FAILOVER"))
        self.link_actions.append(Send(self._link, requests))

    def _hear(self, node: Node, data: bytes) -> None:
        *lines, self._unread = (self._unread + data).split(b"\r\n")
        for line in lines:
            if not line.startswith(b"+"):
                reason = line.decode("utf-8", "replace")
                self.engine.log("warning", f"Replica {node.id} does not take over: {reason}")
                self._ask_next()
                return
        if len(self._unread) > LONG_LINE_BYTES:
            self._ask_next()
