"""``fast-failover``: act when something happens, not at the next tick or poll.

**In Redis** a crashed primary is replaced one to two seconds after ``down-after-milliseconds``. The
first Sentinel to notice asks too early and asks again a second later, each state of the failover
takes a tick, and the promotion shows only in the next INFO. Scenario: ``fast-failover.txt``.

**Here** the rules run after every event, and whatever is awaited is polled with backoff
(``pyredis/base/timers.py``), so the failover takes a few round trips. Two things that Redis gets
from being slow must then be arranged:

- All Sentinels notice a crash at the same instant, and each would vote for itself. So they take
  turns: the first in ``toolkit.rank`` starts at once, the next a second later unless it has voted
  by then, and so on.
- The leader could select a replica before the offsets have arrived, so it waits for them.

**The price:** a primary that would have returned a second later is replaced. A Sentinel that misses
its turn delays the failover by a second. ``+switch-master`` precedes ``+failover-end``.
"""

from __future__ import annotations

from typing import Final

from pyredis.base.timers import NEVER, next_retry_ms
from pyredis.sentinel import toolkit
from pyredis.sentinel.model.attachment import Delay, Extension
from pyredis.sentinel.model.events import ElectionScheduled
from pyredis.sentinel.model.failover import State, Transition
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.rules import detection, election, monitoring

TURN_MS: Final = 1000
"""The time for a peer to save its vote and ask for ours, even on a slow disk or link. If that takes
longer, the vote may be split, which costs twice ``failover-timeout``."""
HELLO_DELAY_MS: Final = 200  # before Redis' Sentinels are told of a dead primary's successor


def turn_ms(rank: int) -> int:
    """Return how long the Sentinel of this rank waits before it becomes a candidate."""
    return rank * TURN_MS


class FastFailover(Extension):
    """The deadlines, polls and turns of one group."""

    name = "fast-failover"
    start_ms: int | None = None  # when our turn comes; None unless an election is due
    _turn_epoch: int | None = None  # the current epoch when we set that time; None once put off
    _next_ping_ms = 0
    _announced_ms = 0  # the last switch that we have passed on

    @property
    def is_eager(self) -> bool:
        return True

    def act(self, now_ms: int) -> int:
        group = self.group
        self._take_turn(now_ms)
        self._announce(now_ms)
        times = [self._ping(now_ms), self._ask(now_ms)]
        for member in group.members():
            times.append(member.link.maintain(now_ms, group.settings.down_after_ms, is_eager=True))
            if not member.is_down:
                down_at_ms, _ = detection.down_at(group, member)
                times.append(down_at_ms)
            if isinstance(member, MonitoredNode):
                times.append(self._poll(now_ms, member))
        return min(times)

    def delay(self, now_ms: int) -> Delay | None:
        if self.group.failover.state is State.SELECT_SLAVE:
            return toolkit.await_offsets(self.group, now_ms, self.group.failover.state_ms)
        if self.start_ms is not None and not self.group.failover.is_active:
            return Delay(self.start_ms, "other Sentinels have their turn first")
        return None

    def on_transition(self, now_ms: int, transition: Transition) -> None:
        self.start_ms = None
        if transition is Transition.PROMOTION_SENT:  # behind the command, so it shows the result
            monitoring.request_info(self.group, now_ms, self.group.target)
        elif transition is Transition.PROMOTED:
            toolkit.switch_now(self.group, now_ms)
            self._announce(now_ms)

    def on_question(self, now_ms: int) -> None:
        # A peer asks because it sees the primary as down, so a new round may reach the quorum.
        group, since_ms = self.group, self.group.primary.down_since_ms
        if since_ms is not None and group.odown_since_ms is None:
            for peer in group.peers.values():
                # The least interval grows, or two Sentinels short of a quorum would never pause.
                if now_ms - peer.asked_ms > (peer.asked_ms - since_ms) // 20:
                    election.ask(group, now_ms, peer)

    def _take_turn(self, now_ms: int) -> None:
        """Set our election delay as soon as nothing else stands in the way of an election."""
        group = self.group
        if not toolkit.may_start(group, now_ms) or self._is_delayed_by_another(now_ms):
            self.start_ms = None
        elif self.start_ms is None:
            rank = toolkit.rank(group, now_ms)
            self.start_ms = now_ms + turn_ms(rank)
            self._turn_epoch = group.shared.current_epoch
            group.emit(ElectionScheduled(group.name, turn_ms(rank), rank))
        elif now_ms >= self.start_ms and (epoch := self._turn_epoch) is not None:
            # Groups often fail together. If a peer has just begun with another, its request for
            # this one may be on its way, and a new epoch of ours would disturb both elections.
            votes = (each.vote for each in group.shared.groups if each is not group)
            if any(vote.epoch > epoch and vote.leader != group.my_id for vote in votes):
                self.start_ms = now_ms + turn_ms(toolkit.rank(group, now_ms))
                self._turn_epoch = None

    def _is_delayed_by_another(self, now_ms: int) -> bool:
        """Return whether another extension delays the failover."""
        delays = (each.delay(now_ms) for each in self.group.extensions.active if each is not self)
        return any(delay is not None and delay.end_ms > now_ms for delay in delays)

    def _ping(self, now_ms: int) -> int:
        """Send PING at least twice per ``down-after``: a silent death counts from the next one."""
        group = self.group
        period_ms = max(1, min(group.shared.periods.ping_ms, group.settings.down_after_ms // 2))
        if not now_ms < self._next_ping_ms <= now_ms + period_ms:
            self._next_ping_ms = now_ms + period_ms
            for member in group.members():
                if isinstance(member, MonitoredNode) and toolkit.awaits_info(member):
                    continue  # On a slow link, this PING would time out behind that reply.
                if now_ms - member.link.ping_sent_ms > period_ms // 2:  # else another group has
                    member.link.ping(now_ms)
        return self._next_ping_ms

    def _ask(self, now_ms: int) -> int:
        """Ask the peers at once when the primary is SDOWN, and then with backoff."""
        group, since_ms = self.group, self.group.primary.down_since_ms
        if since_ms is None:
            return NEVER
        if group.failover.state is State.WAIT_START:
            toolkit.request_votes(group, now_ms)
        times = [NEVER]
        longest_ms = group.shared.periods.ask_ms
        for peer in group.peers.values():
            if peer.link.is_open and not peer.link.is_overloaded:
                due_ms = next_retry_ms(since_ms, peer.asked_ms, longest_ms)
                if peer.asked_ms < since_ms or now_ms >= due_ms:
                    election.ask(group, now_ms, peer)
                times.append(next_retry_ms(since_ms, peer.asked_ms, longest_ms))
        return min(times)

    def _poll(self, now_ms: int, node: MonitoredNode) -> int:
        """Request INFO after each change that concerns a server, until it has settled."""
        group = self.group
        report = node.report
        info_ms = self.group.shared.periods.info_ms
        # The end of an SDOWN is no such change: on a slow link, the reply would cause the next.
        since_ms = max(node.commanded_ms, group.switched_ms)
        if node is group.primary:  # replicas may still be connecting to it
            if not group.replicas or now_ms - max(since_ms, node.link.commands.since_ms) < info_ms:
                return toolkit.poll(group, now_ms, node, since_ms, info_ms)
        elif group.primary.is_down or group.failover.is_undecided:
            return toolkit.poll(group, now_ms, node, max(since_ms, toolkit.failure_ms(group)))
        elif not (report.is_synced and group.primary.is_at(*report.primary)):
            return toolkit.poll(group, now_ms, node, since_ms)
        toolkit.refresh(group, now_ms, node, since_ms)
        return NEVER

    def _announce(self, now_ms: int) -> None:
        """Pass a new primary on, once for each switch."""
        group = self.group
        if self._announced_ms == group.switched_ms:
            return
        self._announced_ms = group.switched_ms
        group.send_hello_now()
        self._restore_silence()
        self._delay_hello_to_redis(now_ms)

    def _restore_silence(self) -> None:
        """Count the old primary as silent for as long as it was before the switch."""
        group = self.group
        for node in group.replicas.values():
            if node.link.ping_pending_since_ms and node.last_down_ms > node.link.valid_reply_ms:
                node.link.ping_pending_since_ms = node.last_down_ms - group.settings.down_after_ms

    def _delay_hello_to_redis(self, now_ms: int) -> None:
        """Tell Redis' Sentinels of a dead primary's successor a little later.

        They open no connection within a second of their last attempt at the dead primary. With a
        ``down-after`` of a second they would see the new one as down, and replace it too.
        """
        group = self.group
        is_dead = any(node.awaits_demotion and not node.link.is_open for node in group.nodes())
        if is_dead and not all(peer.link.is_pyredis for peer in group.peers.values()):
            for member in group.members():
                if not member.link.is_pyredis:  # data nodes too, whose channels they read
                    member.hello_due_ms = now_ms + HELLO_DELAY_MS
