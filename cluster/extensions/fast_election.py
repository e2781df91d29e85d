"""``fast-election``: request votes as soon as the best replica is known, and retry soon.

**In Redis** every election begins 0.5 to 1.1 s after the FAIL. One that is lost, because the vote
was split or the voters were cut off, is repeated only after four node timeouts: a minute without
service by default. A manual failover waits for that minute too. Scenario:
``cluster-extensions/fast-election``.

**Here** the best replica asks as soon as its siblings have sent their offsets. The others wait,
as in Valkey 9, for

    base + jitter of up to base             base: a thirtieth of the node timeout, 500 ms at most
    + 2 x base for each healthy sibling with more data, or as much and a smaller ID
    + base for each other failed primary with a smaller ID
    + 500 ms if they have no data at all

A replica whose data becomes too old within Redis' longest delay gets that delay, and is barred.

A lost election is repeated with exponential backoff. The winner serves without the rejoin delay,
because a majority has just confirmed that no node has a newer claim.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.base.quorum import majority
from pyredis.base.timers import NEVER, next_retry_ms
from pyredis.cluster.model import events, messages
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import dispatch, election, epochs, health, heartbeats, manual_failover

if TYPE_CHECKING:
    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.failover import Election
    from pyredis.cluster.model.view import Cluster

BASE_MAX_MS: Final = 500
NO_DATA_MS: Final = 500
TIMEOUT_MIN_MS: Final = 200  # shortest election timeout; voters must sync their votes to disk


class _LastVote(NamedTuple):
    """This node's last vote for a replica of one shard."""

    candidate_id: str
    is_repeated: bool  # the vote before it went to the same candidate


class FastElection(Extension):
    """Moves the start of the plain election, and schedules another when it is not won."""

    name = "fast-election"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._attempts: list[Election] = []  # to replace the present primary
        self._jitter = 0.0  # from 0 to 1; drawn again for each attempt
        self._asked_ms = 0  # when the request was last sent
        self._voted: dict[KnownNode, _LastVote] = {}  # as a voter, by the shard's primary

    # The candidate

    def advance(self) -> int:
        """Schedule an attempt, request votes when its delay is over, and ask again."""
        cluster, attempts = self.cluster, self._attempts
        manual_failover.check_offset(cluster)  # or the plain rule would start that election
        if election.why_ineligible(cluster) is not None or not health.has_majority(cluster):
            attempts.clear()
            return NEVER
        if attempts and attempts[-1].primary is not cluster.myself.primary:
            attempts.clear()
        if not attempts or cluster.now_ms >= self._end_ms():
            self._schedule()
        attempt = cluster.election = attempts[-1]
        if attempt.epoch is None:
            self._revise_start(attempt)
            if cluster.now_ms < attempt.start_ms:
                return attempt.start_ms
            election.request_votes(cluster, attempt)
            # The winner becomes a voter in place of a primary that may have voted in this epoch.
            epochs.record_vote(cluster, cluster.myself)
        if cluster.now_ms >= next_retry_ms(attempt.start_ms, self._asked_ms, NEVER):
            self._ask_again(attempt)
        return min(self._end_ms(), next_retry_ms(attempt.start_ms, self._asked_ms, NEVER))

    def _revise_start(self, attempt: Election) -> None:
        """Set the start of an attempt from what we know now about siblings and other shards."""
        since_ms = attempt.scheduled_ms
        attempt.start_ms = max(self.cluster.now_ms, since_ms + self._delay_ms(since_ms))
        attempt.rank = election.rank(self.cluster)
        self._asked_ms = attempt.start_ms

    def _ask_again(self, attempt: Election) -> None:
        """Repeat the request to silent voters, which may have lacked the FAIL message or a link."""
        cluster = self.cluster
        self._asked_ms = cluster.now_ms
        if attempt.epoch == cluster.current_epoch:
            silent = [node for node in cluster.voters() if node.id not in attempt.votes]
            flags = messages.FORCEACK if cluster.manual_failover.is_electing else 0
            cluster.send(silent, messages.AUTH_REQUEST, message_flags=flags)

    def _schedule(self) -> None:
        """Begin a new attempt, and report the last one as timed out."""
        cluster, attempts = self.cluster, self._attempts
        if attempts and (last := attempts[-1]).epoch is not None:
            needed = majority(len(cluster.voters()))
            cluster.emit(events.ElectionTimedOut(last.epoch, len(last.votes), needed))
        self._jitter = cluster.rng.random()
        attempts.append(election.schedule(cluster, self._delay_ms(cluster.now_ms)))
        for node in self._rivals():
            heartbeats.ping(cluster, node)  # its PONG carries its offset

    def _end_ms(self) -> int:
        """Return when the current attempt is given up: each gets twice the time of the last."""
        if self._attempts[-1].epoch is None:
            return NEVER
        unit_ms = int(max(TIMEOUT_MIN_MS, 2 * self._base_ms()) * (1 + self._jitter))
        retries = len(self._attempts) - 1
        timeout_ms = min(unit_ms << retries, election.timeout_ms(self.cluster))
        return self._attempts[-1].start_ms + timeout_ms

    def _base_ms(self) -> int:
        return min(BASE_MAX_MS, self.cluster.node_timeout_ms // 30)

    def _rivals(self) -> list[KnownNode]:
        return [node for node in election.siblings(self.cluster) if node.health is Health.OK]

    def _delay_ms(self, since_ms: int) -> int:
        """Return the delay of the first attempt. It shrinks as other shards complete theirs."""
        cluster = self.cluster
        rivals = self._rivals()
        is_retry = bool(self._attempts) and self._attempts[0].epoch is not None
        if is_retry or cluster.manual_failover.is_electing:
            return 0
        plain_ms = election.FIXED_DELAY_MS + election.RANDOM_DELAY_MS
        plain_ms += election.RANK_DELAY_MS * election.rank(cluster)
        if election.is_data_too_old(cluster, after_ms=since_ms + plain_ms - cluster.now_ms):
            return plain_ms  # Haste would elect a replica that Redis may bar during its delay.
        steps = 2 * self._replica_rank(rivals) + self._shard_rank()
        knows_offsets = all(
            node.last_message_ms is not None and node.last_message_ms >= since_ms for node in rivals
        )
        if steps == 0 and knows_offsets:
            return 0
        no_data_ms = 0 if cluster.server.offset() else NO_DATA_MS
        return int(self._base_ms() * (1 + self._jitter + steps)) + no_data_ms

    def _replica_rank(self, rivals: list[KnownNode]) -> int:
        """Return how many rivals have more data than we do, or as much and a smaller ID."""
        cluster = self.cluster
        ties = sum(n.offset == cluster.server.offset() and n.id < cluster.myself.id for n in rivals)
        return election.rank(cluster, rivals) + ties

    def _shard_rank(self) -> int:
        """Return how many other shards are about to hold an election, and go before ours."""
        cluster = self.cluster
        silent_ms = cluster.now_ms - cluster.node_timeout_ms // 2
        return sum(
            node.id < cluster.myself.shard.id
            for node in cluster.voters()
            if node.ping_pending_since_ms is not None
            and node.ping_pending_since_ms <= silent_ms
            and any(each.health is Health.OK for each in cluster.replicas(node))
        )

    def intercept(self, link: Link, sender: KnownNode | None, message: messages.Message) -> bool:
        """Count late votes, notice the offsets of siblings, and accept repeated requests."""
        cluster, epoch = self.cluster, message.current_epoch
        if sender is None:
            return False
        if message.type == messages.AUTH_REQUEST:
            dispatch.apply_header(cluster, sender, message)  # it may have just become a replica
            # If it has our vote already, that is on its way.
            return (cluster.last_vote_epoch, cluster.voted_for) == (epoch, sender.id)
        if self._attempts and sender.primary is cluster.myself.primary:
            cluster.schedule_rules()
        if message.type == messages.AUTH_ACK and sender.is_voter:
            # A voter without this extension votes once in two node timeouts, however slowly.
            for attempt in self._attempts[:-1]:
                if attempt.epoch == epoch:
                    attempt.votes.add(sender.id)
                    election.count_votes(cluster, attempt, epoch)
        return False

    def on_decision(self, decision: events.ClusterDecision) -> None:
        """End the delays of a winner, and remember whom we have voted for."""
        cluster = self.cluster
        if isinstance(decision, events.ElectionWon):
            self._attempts.clear()
            cluster.writable_ms = cluster.now_ms
            cluster.minority_ms = None
        elif isinstance(decision, events.VoteGranted):
            shard = cluster.nodes[decision.candidate_id].shard
            last = self._voted.get(shard)
            is_repeated = last is not None and last.candidate_id == decision.candidate_id
            self._voted[shard] = _LastVote(decision.candidate_id, is_repeated)

    # The voter

    def waives_vote_interval(self, candidate: KnownNode) -> bool:
        """Exempt the last candidate, which has not won if it asks again.

        Its second vote also exempts its siblings, or two rivals could each keep half of the voters.
        """
        last = self._voted.get(candidate.shard)
        return last is not None and (last.candidate_id == candidate.id or last.is_repeated)
