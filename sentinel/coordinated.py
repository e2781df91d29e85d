"""The handover: a planned switch that loses no write. Redis' Sentinel has none.

The old primary hands over with its own FAILOVER command, which pauses writes until the target has
caught up. Once it follows the target, the switch is complete, even if the target has died since: an
automatic failover then replaces the target. Two commands begin a handover:

- ``SENTINEL FAILOVER name COORDINATED``, from Valkey, needs an election. If the primary refuses or
  times out, it stays the primary; if it dies, the failover continues as an automatic one.
- ``SENTINEL FAILOVER name``, with the extension ``early-demotion``, needs no votes. If the handover
  fails, the failover is forced, as in Redis. The pause of writes lasts until that is done too,
  also if the target has refused, as when the primary lacks ``masterauth``. If the target has
  disconnected meanwhile, the failover is aborted instead.

A handover first waits up to five seconds for the replicas' priorities. If all last reported 0,
COORDINATED replies NOGOODSLAVE, and asks them again. The old primary's clients are disconnected
only when the other Sentinels have acknowledged the new address, or after ``HELLO_WAIT_MS``, so that
they are not given the old one again.

This module uses the attachment points, but acts only on those commands, so it is present whatever
``ha-extensions`` says.
"""

from enum import Enum, auto
from functools import partial
from typing import Final

from pyredis.base.timers import NEVER
from pyredis.protocol.client import error_texts
from pyredis.protocol.client.replies import Reply
from pyredis.sentinel import toolkit
from pyredis.sentinel.model.attachment import Delay, Extension
from pyredis.sentinel.model.events import AbortReason, Ineligibility
from pyredis.sentinel.model.failover import Mode, Selection, State, Transition
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Peer
from pyredis.sentinel.rules import failover, hello, monitoring, node_commands

HANDOVER_MS: Final = 5000  # timeout of the FAILOVER command, during which writes are paused
MARGIN_MS: Final = 1000  # how long our own pause of writes outlasts that timeout
HELLO_WAIT_MS: Final = 200  # longest wait for the peers to acknowledge the new primary


class Handover(Enum):
    """What the old primary is doing on our behalf.

    IDLE --FAILOVER TO--> REQUESTED --late, or the target is down: FAILOVER ABORT--> ABORTING
    any state --the handover of a forced failover has failed--> FORCING
    any state --the primary has finished or refused, or the attempt has ended--> IDLE
    """

    IDLE = auto()
    REQUESTED = auto()  # The old primary may be executing our FAILOVER command.
    # The FAILOVER may still finish before the abort arrives. Only a later INFO can tell.
    ABORTING = auto()
    FORCING = auto()  # Only our pause of writes goes on, until the target has been promoted.

    @property
    def is_under_way(self) -> bool:
        """Whether the primary may be executing our FAILOVER command."""
        return self in (Handover.REQUESTED, Handover.ABORTING)


class CoordinatedFailover(Extension):
    """The handover of one group's primary, which is paused, and resumed whatever the outcome."""

    def __init__(self, group: Group) -> None:
        super().__init__(group)
        self._handover = Handover.IDLE
        self._abort_end_ms = NEVER  # when ABORTING has lasted too long
        self._unaware: set[Peer] = set()  # the peers that have not acknowledged the new primary

    @property
    def is_running(self) -> bool:
        """Whether a failover with a handover is in progress."""
        return self.group.failover.is_handover and self.group.failover.is_active

    @property
    def is_eager(self) -> bool:
        return self.is_running or self._handover is Handover.FORCING

    def act(self, now_ms: int) -> int:
        group, attempt = self.group, self.group.failover
        if self.is_running and attempt.is_undecided:
            self._advance(now_ms)
        if self._handover is Handover.FORCING and not attempt.is_undecided:
            # The pause is lifted after ``early-demotion`` has sent its SLAVEOF.
            self._resume(now_ms)
        if not self.is_running:
            return NEVER
        if attempt.state is State.RECONF_SLAVES:
            # The old primary's clients will ask any Sentinel, and must not get its address again.
            if self._unaware and now_ms < attempt.state_ms + HELLO_WAIT_MS:
                return attempt.state_ms + HELLO_WAIT_MS
            self._resume(now_ms)
        since_ms = attempt.started_ms
        return min(
            toolkit.poll(group, now_ms, node, max(since_ms, node.commanded_ms))
            for node in group.nodes()
        )

    def delay(self, now_ms: int) -> Delay | None:
        # No client waits yet, so there is time to learn a priority that the operator has just set.
        # An INFO that was already under way may arrive after the command, with the old priority.
        group, attempt = self.group, self.group.failover
        if not self.is_running or attempt.state is not State.SELECT_SLAVE:
            return None
        for node in group.replicas.values():
            is_current = node.has_reported(0) and node.info_asked_ms >= attempt.started_ms
            if group.is_responsive(now_ms, node) and not is_current:
                end_ms = attempt.state_ms + self._timeout_ms
                return Delay(end_ms, f"waiting for the INFO of {node.name}")
        return None

    def revise(self, now_ms: int, selection: Selection) -> None:
        # A primary hands over only to a replica that it feeds. A forced failover may take any.
        has_choice = self.is_running and any(node.report.is_synced for node in selection.eligible)
        if selection.mode is Mode.COORDINATED or has_choice:
            for node in self.group.replicas.values():
                if not node.report.is_synced:
                    selection.exclude(node, Ineligibility.NOT_SYNCED)

    def on_transition(self, now_ms: int, transition: Transition) -> None:
        group, attempt = self.group, self.group.failover
        # ``early-demotion`` runs later, and may make further attempts a handover.
        if transition is Transition.STARTED:
            attempt.is_handover = attempt.mode is Mode.COORDINATED
        if not attempt.is_handover and self._handover is not Handover.FORCING:
            return
        # The INFO is sent after the promotion command, so its reply shows the result.
        if transition is Transition.PROMOTION_SENT:
            monitoring.request_info(group, now_ms, group.target)
        elif transition is Transition.PROMOTED and attempt.is_handover:
            toolkit.switch_now(group, now_ms)
            self._unaware = set(toolkit.responsive_peers(group, now_ms))
            for peer in toolkit.responsive_peers(group, now_ms):
                hello.send(group, now_ms, peer, partial(self._on_acknowledgement, peer))
        elif not attempt.is_active:
            self._resume(now_ms)
            if group.vote.leader == group.my_id:  # a real failure must not wait for this attempt
                group.last_attempt_ms = None

    def _resume(self, now_ms: int) -> None:
        """Lift our pause of the old primary. If it has been replaced, disconnect its clients."""
        group, old = self.group, self.group.failover.old_primary
        if self._handover.is_under_way and old is group.primary:
            old.link.request("FAILOVER", "ABORT")
        is_replaced = old is not group.primary and group.failover.is_handover
        self._handover = Handover.IDLE
        if old is None or not old.writes_paused:
            return
        if is_replaced:  # The old primary's own FAILOVER command has made it a replica.
            old.transact(now_ms, *node_commands.KILL_CLIENTS)
        # A rival that has our vote may have promoted a replica already. The pause ends by itself.
        if is_replaced or self.is_running or group.vote.leader == group.my_id:
            old.link.request("CLIENT", "UNPAUSE")
        old.writes_paused = False
        if is_replaced:  # The files come last, so that no client waits for the disks.
            for node in (old, group.primary):
                node.link.request("CONFIG", "REWRITE")

    def _on_acknowledgement(self, peer: Peer, now_ms: int, reply: Reply) -> None:
        self._unaware.discard(peer)
        self.group.schedule_rules()

    def _advance(self, now_ms: int) -> None:
        """Do the work of the current state, before the promotion."""
        group, state = self.group, self.group.failover.state
        is_forced = group.failover.mode is Mode.FORCED
        if state is State.WAIT_PROMOTION and self._is_complete():
            failover.commit(group, now_ms)
        elif is_forced and group.primary.is_down:
            self._give_up(now_ms, AbortReason.DISCONNECTED, f"{group.primary.name} is down")
        elif group.odown_since_ms is not None:  # a primary that is down cannot hand over
            self._resume(now_ms)
            group.failover.mode = Mode.AUTOMATIC
            group.failover.is_handover = False
            if group.failover.target is not None:
                group.change_state(now_ms, Transition.TARGET_LOST)
        elif state is State.WAIT_START and not is_forced:
            toolkit.request_votes(group, now_ms)
        elif state is State.SEND_SLAVEOF_NOONE:
            self._start_handover(now_ms)
        elif state is State.WAIT_PROMOTION:
            self._watch_handover(now_ms)

    def _start_handover(self, now_ms: int) -> None:
        """Send FAILOVER TO to the primary, in place of SLAVEOF NO ONE to the target."""
        group, primary = self.group, self.group.primary
        if not primary.link.is_open:
            self._give_up(now_ms, AbortReason.DISCONNECTED, f"{primary.name} is disconnected")
            return
        host, port = primary.address_of(group.target)
        # Our pause outlasts the handover. Otherwise the waiting writes would run on what is by then
        # a replica, and fail with READONLY.
        pause = "CLIENT", "PAUSE", str(self._timeout_ms + MARGIN_MS), "WRITE"
        handover = "FAILOVER", "TO", host, str(port), "TIMEOUT", str(self._timeout_ms)
        primary.transact(now_ms, pause, handover)
        primary.writes_paused = True
        self._handover = Handover.REQUESTED
        group.change_state(now_ms, Transition.PROMOTION_SENT)

    def _is_complete(self) -> bool:
        """Return whether the primary reports that the target has accepted its role."""
        report = self.group.primary.report
        return not report.is_failing_over and self.group.target.is_at(*report.primary)

    def _watch_handover(self, now_ms: int) -> None:
        """Abort a handover that is late or has lost its target, and end one that has failed."""
        group = self.group
        primary = self.group.primary
        target = self.group.target
        is_running = not primary.shows_result or primary.report.is_failing_over
        is_late = now_ms >= group.failover.state_ms + self._timeout_ms + MARGIN_MS
        error = primary.command_error
        if is_running and not error:
            if self._handover is Handover.REQUESTED and (is_late or target.is_down):
                self._handover = Handover.ABORTING
                self._abort_end_ms = now_ms + MARGIN_MS
                primary.transact(now_ms, ("FAILOVER", "ABORT"))
            if self._handover is Handover.REQUESTED or now_ms < self._abort_end_ms:
                return
        self._handover = Handover.IDLE
        if error:
            # A FAILOVER that is already running needs the pause, so we must not end it.
            primary.writes_paused = error_texts.FAILOVER_IN_PROGRESS not in error
            self._give_up(now_ms, AbortReason.HANDOVER_REJECTED, f"the primary replied: {error}")
        elif not is_running and target.is_down and group.failover.mode is Mode.COORDINATED:
            self._resume(now_ms)  # another replica may do better
            group.change_state(now_ms, Transition.TARGET_LOST)
        else:
            cause = "did not catch up, or rejected the primary (check the primary's masterauth)"
            self._give_up(now_ms, AbortReason.HANDOVER_INCOMPLETE, f"{target.name} {cause}")

    def _give_up(self, now_ms: int, reason: AbortReason, detail: str) -> None:
        """End a handover that has failed. A forced failover goes on, unless its target is lost.

        It keeps its target. No votes stop another Sentinel from using the same epoch, and a second
        selection could give that epoch two primaries.
        """
        group, attempt = self.group, self.group.failover
        is_down = attempt.target is not None and attempt.target.is_down
        if attempt.mode is not Mode.FORCED or is_down or attempt.has_lost_target:
            group.abort(now_ms, reason, detail)
            return
        group.shared.log("warning", f"Forcing the failover of '{group.name}': {detail}")
        if self._handover.is_under_way:
            group.primary.link.request("FAILOVER", "ABORT")
        attempt.is_handover = False
        self._handover = Handover.FORCING if group.primary.writes_paused else Handover.IDLE
        if attempt.target is not None:
            group.change_state(now_ms, Transition.HANDOVER_FAILED)

    @property
    def _timeout_ms(self) -> int:
        return min(HANDOVER_MS, self.group.settings.failover_timeout_ms)
