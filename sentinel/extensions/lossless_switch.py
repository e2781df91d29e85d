"""``lossless-switch``: SENTINEL FAILOVER pauses a healthy primary, and takes an epoch of its own.

**In Redis** the command promotes a replica and tells the old primary nothing. Its clients write to
it for another ten seconds, and lose all of that. The command asks for no votes, so two of them at
once give one epoch two primaries. Scenario: ``lossless-switch.txt``.

**Here** the primary's writes are paused until the target has them all and the other Sentinels know
it; then its clients are disconnected. Votes are requested, but as in Redis none is needed.

**The price:** writes wait, for a second at most.
"""

from typing import Final

from pyredis.protocol.client.replies import Reply
from pyredis.sentinel import toolkit
from pyredis.sentinel.coordinated import PlannedSwitch
from pyredis.sentinel.model.attachment import Delay
from pyredis.sentinel.model.events import AbortReason, ReconfigurationReason
from pyredis.sentinel.model.failover import Mode, State, Transition
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.info import read
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.rules import election, epochs, node_commands, selection

VOTE_WAIT_MS: Final = 200  # how long a forced failover waits for votes before it proceeds without
RIVAL_WAIT_MS: Final = 1000  # how long it waits for a candidate with a smaller ID to finish
FORCED_STEPS: Final = 1000  # a forced failover without a majority skips at least this many epochs
PAUSE_MS: Final = 1000


class LosslessSwitch(PlannedSwitch):
    """The forced failover of one group."""

    name = "lossless-switch"
    mode = Mode.FORCED
    _wants_votes = False
    _final_offset: int | None = None  # of the paused primary, once it has reported it

    def advance(self, now_ms: int) -> None:
        group = self.group
        if not self._wants_votes:
            return
        election.cast_own_vote(group, now_ms)
        toolkit.request_votes(group, now_ms)
        winner = election.tally(group).winner
        delay = self.delay(now_ms)
        if winner not in (None, group.my_id):
            group.abort(now_ms, AbortReason.NOT_ELECTED, f"{winner} leads a failover instead")
        elif winner is None and (delay is None or delay.end_ms <= now_ms):
            self._wants_votes = False
            epochs.advance(group, forced_epoch(group))  # the attempt follows the current epoch

    def delay(self, now_ms: int) -> Delay | None:
        group, attempt = self.group, self.group.failover
        if self._wants_votes:
            tally = election.tally(group)
            if tally.winner is None and any(each < group.my_id for each in tally.votes):
                return Delay(attempt.started_ms + RIVAL_WAIT_MS, "another candidate goes first")
            if toolkit.is_election_open(group, now_ms):
                return Delay(attempt.started_ms + VOTE_WAIT_MS, "waiting for votes")
        elif self.is_running and attempt.state is State.SELECT_SLAVE and self._lags(now_ms):
            end_ms = attempt.state_ms + toolkit.INFO_WAIT_MS
            return Delay(end_ms, "the best replica is catching up with the paused primary")
        return super().delay(now_ms)

    def on_transition(self, now_ms: int, transition: Transition) -> None:
        super().on_transition(now_ms, transition)
        self._wants_votes = self.is_running and transition is Transition.STARTED
        primary = self.group.primary
        is_healthy = primary.link.is_open and not primary.is_down
        if self.is_running and transition is Transition.ELECTED and is_healthy:
            self._final_offset = None
            primary.writes_paused = True
            primary.link.request("CLIENT", "PAUSE", str(PAUSE_MS), "WRITE")
            primary.link.request("INFO", "replication", on_reply=self._on_final_offset)

    def release(self, now_ms: int, old: MonitoredNode) -> None:
        reason = ReconfigurationReason.WRONG_ROLE
        node_commands.point_at(self.group, now_ms, old, self.group.primary, reason)

    def _on_final_offset(self, now_ms: int, reply: Reply) -> None:
        if isinstance(reply, bytes):
            self._final_offset = read(reply).offset
            self.group.schedule_rules()

    def _lags(self, now_ms: int) -> bool:
        """Return whether the best replica may lack writes of the paused primary."""
        eligible = selection.select(self.group, now_ms, self.mode).eligible
        if not eligible or not self.group.primary.writes_paused:
            return False
        return self._final_offset is None or eligible[0].report.offset < self._final_offset


def forced_epoch(group: Group) -> int:
    """Return an epoch for a forced failover that has not won a majority.

    Without a majority, nothing reserves an epoch for one leader, so the choice must avoid
    collisions. The epoch is far ahead, because other Sentinels may be voting in the next ones.
    Modulo the number of Sentinels it equals the index of our ID, so two Sentinels that know the
    same peers never choose the same epoch. A random offset makes a collision unlikely for those
    that do not.
    """
    shared = group.shared
    ids = sorted([group.my_id, *group.peers])
    epoch = shared.current_epoch + FORCED_STEPS + shared.rng.randrange(FORCED_STEPS)
    return epoch + (ids.index(group.my_id) - epoch) % len(ids)
