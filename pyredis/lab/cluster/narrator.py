"""What the cluster tells the story of a run; ``lab/run/narrator.py`` defines the interface."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

from pyredis.base.quorum import majority
from pyredis.cluster.model import messages as bus
from pyredis.cluster.model import packets, slots
from pyredis.cluster.model.events import DownReason, Ineligibility
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import election as rules
from pyredis.cluster.rules import health
from pyredis.cluster.rules.availability import why_down
from pyredis.cluster.server import explain
from pyredis.cluster.server.service import ClusterNode
from pyredis.lab.cluster.moves import channels, sentences
from pyredis.lab.run.narrator import (
    OVERDUE_MS,
    Answer,
    Clock,
    Content,
    MessageReader,
    Names,
    Narrator,
    Requirement,
    Sentence,
    State,
    Timer,
    answer_lines,
    clock_ms,
    next_deadline,
)
from pyredis.lab.wording import listed

if TYPE_CHECKING:
    from pyredis.cluster.model.failover import Election
    from pyredis.node.node import Node
    from pyredis.protocol.client.replies import Reply

_PACKET_NAMES: Final = (
    "PING PONG MEET FAIL PUBLISH AUTH_REQUEST AUTH_ACK UPDATE MFSTART MODULE PUBLISHSHARD".split()
)

_SENTENCES: Final = {
    "MarkedPfail": Sentence(
        "suspected {node_id} ([PFAIL](term:pfail)): "
        "silent for {silence_ms:ms}, [node timeout](term:node-timeout) {node_timeout_ms:ms}",
        is_major=True,
        ends="detect",
        about="node_id",
    ),
    "MarkedFail": Sentence(
        "marked {node_id} as failed ([FAIL](term:fail)): {reports} "
        "[reports](term:report), {needed} needed",
        is_major=True,
        ends="agree",
        about="node_id",
    ),
    "FailReceived": Sentence("learned from {sender_id} that {node_id} has failed", about="node_id"),
    "PfailCleared": Sentence(
        "saw {node_id} answer again, after {flagged_ms:ms} of PFAIL",
        is_major=True,
        about="node_id",
        clears=True,
    ),
    "FailCleared": Sentence(
        "saw {node_id} answer again, after {flagged_ms:ms} of FAIL",
        is_major=True,
        about="node_id",
        clears=True,
    ),
    "ElectionScheduled": Sentence("scheduled an election in {delay_ms:ms} (rank {rank})"),
    "ElectionStarted": Sentence(
        "started an [election](term:election) in epoch {epoch} to replace {primary_id} "
        "(votes needed: {needed})"
    ),
    "VoteReceived": Sentence("got the vote of {voter_id}: {votes} of {needed} in epoch {epoch}"),
    "ElectionWon": Sentence(
        "won the [election](term:election) in [epoch](term:epoch) {epoch} with the votes "
        "of {voter_ids:list}, "
        "and replaced {primary_id}",
        is_major=True,
        ends="elect",
        about="primary_id",
        promotes="self",
    ),
    "VoteGranted": Sentence("voted for {candidate_id} in epoch {epoch}"),
    "VoteRefused": Sentence("refused to vote for {candidate_id} in epoch {epoch}: {reason:words}"),
    "ClaimWon": Sentence(
        "assigned {slots:slots} to {claimant_id} ([config epoch](term:config-epoch) "
        "{config_epoch}): {reason:words}"
    ),
    "ClaimLost": Sentence(
        "rejected the [claim](term:claim) of {claimant_id} to {slots:slots}: {reason:words}"
    ),
    "SlotImported": Sentence("finished [importing](term:importing) slot {slot} from {source_id}"),
    "SlotsReclaimed": Sentence("took {slots:slots} back, which {node_id} does not claim"),
    "ClaimWithdrawn": Sentence(
        "left {slots:slots} to {owner_id}, since nobody had heard its own claim", is_major=True
    ),
    "EpochCollisionResolved": Sentence(
        "took config epoch {new_epoch}, because {other_id} also had {old_epoch}"
    ),
    "RoleChanged": Sentence("became {primary_id:role}: {reason:words}", is_major=True),
    "ReplicaMigrated": Sentence(
        "left {old_primary_id} for {new_primary_id}, which had no replica", is_major=True
    ),
    "ClusterStateChanged": Sentence(
        "{reason:service} ({reachable_voters} of {voters} voters reached)"
    ),
    "ManualFailoverStarted": Sentence("began a manual failover of {primary_id} ({mode:words})"),
    "ManualFailoverPaused": Sentence("paused writes, so that {replica_id} can catch up"),
    "ManualFailoverCaughtUp": Sentence("caught up with the paused primary at offset {offset}"),
    "ManualFailoverTimedOut": Sentence(
        "gave up the manual failover after {limit_ms:ms}", is_major=True
    ),
    **sentences.SENTENCES,
}


def _eligibility(
    code: Ineligibility, met: str, waiting: str, *, is_automatic: bool = False
) -> Requirement:
    return Requirement(code, met, waiting, rules.why_ineligible, is_automatic=is_automatic)


_REQUIREMENTS: Final = (
    _eligibility(Ineligibility.NOT_A_REPLICA, "it is a replica", "was a primary"),
    _eligibility(Ineligibility.PRIMARY_UNKNOWN, "it knows its primary", "did not know its primary"),
    _eligibility(Ineligibility.LOADING, "it has loaded its data", "was loading its data"),
    _eligibility(
        Ineligibility.PRIMARY_WITHOUT_SLOTS, "its primary has slots", "had a primary without slots"
    ),
    _eligibility(
        Ineligibility.PRIMARY_NOT_FAILED,
        "its primary is FAIL",
        "did not see its primary flagged FAIL",
        is_automatic=True,
    ),
    _eligibility(
        Ineligibility.NO_FAILOVER,
        "it is allowed to fail over",
        "was no candidate, since it has cluster-replica-no-failover",
        is_automatic=True,
    ),
    _eligibility(
        Ineligibility.DATA_TOO_OLD,
        "its data is recent",
        "was no candidate, since its data was too old",
        is_automatic=True,
    ),
    _eligibility(
        Ineligibility.PAUSE_ENDING,
        "no pause of its primary is about to end",
        "was too late for its manual failover",
    ),
    Requirement(
        explain.Wait.DELAY,
        "its election delay is over",
        "waited for its turn to ask for votes",
        rules.run,
        is_automatic=True,
    ),
    Requirement(
        explain.Wait.VOTES,
        "it has counted the votes of most voters",
        "was a candidate, and had not won",
        rules.count_votes,
    ),
)

_REFUSALS: Final[dict[DownReason | None, str]] = {
    DownReason.NO_MAJORITY: "refused clients, since it reached no majority of the primaries",
    DownReason.UNASSIGNED_SLOTS: "refused clients, since some slots had no owner",
    DownReason.FAILED_OWNER: "refused clients, since a primary with slots was flagged FAIL",
}


class ClusterNarrator(Narrator):
    """The narrator of clusters."""

    sentences = _SENTENCES
    requirements = _REQUIREMENTS
    flags = ("PFAIL", "FAIL")

    def node_id(self, node: Node) -> str:
        """Return the ID of a cluster node."""
        assert isinstance(node, ClusterNode)
        return node.service.cluster.myself.id

    def state(self, node: Node, clock: Clock, names: Names) -> State:
        """Return the state of a cluster node."""
        assert isinstance(node, ClusterNode)
        return super().state(node, clock, names) | _state(node, clock, names)

    def answers(self, node: Node, clock: Clock, names: Names) -> Iterator[Answer]:
        """Yield the node's reply to CLUSTER WHY."""
        assert isinstance(node, ClusterNode)
        cluster = node.service.cluster
        yield Answer(
            group="",
            lines=answer_lines(explain.why(cluster), names),
            unmet=explain.first_unmet(cluster)[0].name,
            manual=cluster.manual_failover.is_electing,
        )

    def request(self, name: str, argv: list[Any], to: str, names: Names) -> Content | None:
        """Describe a request of the target of an atomic move."""
        return channels.describe_request(argv, to)

    def reply(self, request: str, reply: Reply, to: str, names: Names) -> Content | None:
        """Describe a message of the source of an atomic move."""
        return channels.describe_reply(request, reply, to)

    def reader(self, first: bytes) -> MessageReader | None:
        """Return a decoder if the connection is a link of the cluster bus."""
        return _BusReader() if first.startswith(packets.SIGNATURE) else None


def _state(node: ClusterNode, clock: Clock, names: Names) -> State:
    cluster = node.service.cluster
    ids = names.ids
    # A node keeps its last election even when it is no candidate any more.
    election = None if rules.why_ineligible(cluster) else cluster.election
    return {
        "epoch": cluster.current_epoch,
        "config_epoch": cluster.myself.config_epoch,
        "vote": ids.get(cluster.voted_for or ""),
        "suspects": sorted(names.named(each.id) for each in cluster.pfail_nodes),
        "failed": sorted(names.named(each.id) for each in cluster.fail_nodes),
        "phase": _phase(election),
        "deadline": next_deadline(clock, _timers(node, clock, names)),
        "slots": [list(each) for each in slots.ranges(cluster.myself.slots)],
        "migrating": _moves(cluster.migrating, names) + _atomic_move(node, "migrate", names),
        "importing": _moves(cluster.importing, names) + _atomic_move(node, "import", names),
        "pauses_writes": node.engine.pause.pauses_writes,
        "refuses": "" if cluster.is_ok else _REFUSALS.get(why_down(cluster), "refused clients"),
        "primaries": sorted(ids.get(each.id, each.id[:8]) for each in cluster.voters()),
        **_counts(node, names, election),
    }


def _phase(election: Election | None) -> str:
    if election is None:
        return ""
    return "delay" if election.epoch is None else "election"


def _counts(node: ClusterNode, names: Names, election: Election | None) -> State:
    """Return the keys for the reports and the votes that a cluster node is collecting."""
    cluster = node.service.cluster
    counts: State = {"reports": None, "ballot": None}
    suspects = [(health.count_agreeing(cluster, each), each.id) for each in cluster.pfail_nodes]
    if suspects:
        count, suspect = max(suspects)
        needed = majority(len(cluster.voters()))
        counts["reports"] = {"about": names.named(suspect), "count": count, "needed": needed}
    if election is not None and election.epoch is not None:
        voters = sorted(map(names.named, election.votes))
        needed = majority(len(cluster.voters()))
        counts["ballot"] = {"epoch": election.epoch, "voters": voters, "needed": needed}
    return counts


def _moves(peers: Mapping[int, KnownNode], names: Names) -> list[list[int | str]]:
    """Convert the peer of each moving slot to ranges: the first slot, the last, and the peer."""
    masks: dict[str, int] = defaultdict(int)
    for slot, peer in peers.items():
        masks[peer.id] |= 1 << slot
    return [
        [first, last, names.named(peer_id)]
        for peer_id, mask in masks.items()
        for first, last in slots.ranges(mask)
    ]


def _atomic_move(node: ClusterNode, operation: str, names: Names) -> list[list[int | str]]:
    """Return the ranges of a running attempt in which the node has this part, as ``_moves``."""
    task = node.service.migrations.task
    if task is None or not task.is_running or task.operation != operation:
        return []
    peer = names.named(task.source_id if operation == "import" else task.target_id)
    return [[first, last, peer] for first, last in slots.ranges(task.slots)]


def _timers(node: ClusterNode, clock: Clock, names: Names) -> Iterator[Timer]:
    cluster = node.service.cluster
    overdue_ms = clock_ms(clock) - OVERDUE_MS
    for peer in cluster.nodes.values():
        since_ms = peer.silent_since_ms()
        # A FAIL message can come before the timeout, which then decides nothing.
        if peer.health is Health.OK and since_ms is not None and since_ms < overdue_ms:
            name = f"node timeout of {names.named(peer.id)}"
            yield Timer(since_ms + cluster.node_timeout_ms, since_ms, name)
    if (election := cluster.election) is not None and election.start_ms > cluster.now_ms:
        yield Timer(election.start_ms, election.scheduled_ms, "election delay")


# The bus


class _BusReader:
    """The ``MessageReader`` of a link of the cluster bus."""

    def __init__(self) -> None:
        self._packets = packets.PacketReader()

    def messages(self, data: bytes, to: str, names: Names) -> Iterator[Content]:
        for packet in self._packets.feed(data):
            yield describe_packet(packets.decode(packet), to, names.named)


def describe_packet(message: bus.Message, to: str, named: Callable[[str], str]) -> Content:
    """Describe a bus message for the node ``to``; ``named`` converts an ID to a name."""
    header = message.header
    body = message.body
    name = _PACKET_NAMES[message.type]
    epoch = message.current_epoch
    fields = {"epoch": epoch, "config_epoch": header.config_epoch, "offset": message.offset}
    if isinstance(body, bus.Heartbeat):
        return _heartbeat(name, header, body, to, fields, named)
    if isinstance(body, bus.Failure):
        node = named(body.node_id)
        return Content(name, f"notified {to} that {node} has failed", {**fields, "node": node})
    if isinstance(body, bus.Update):
        node = named(body.node_id)
        owned = slots.describe(body.slots)
        claim = f"{node} has slots {owned} (config epoch {body.config_epoch})"
        return Content(
            name, f"notified {to} that {claim}", {**fields, "node": node, "slots": owned}
        )
    descriptions = {
        bus.AUTH_REQUEST: f"asked {to} for a vote in epoch {epoch}",
        bus.AUTH_ACK: f"sent its vote to {to} in epoch {epoch}",
        bus.MFSTART: f"asked {to} to pause writes for a manual failover",
    }
    return Content(name, descriptions.get(message.type, ""), fields, topic=name)


def _heartbeat(
    name: str,
    header: bus.Header,
    body: bus.Heartbeat,
    to: str,
    fields: dict[str, Any],
    named: Callable[[str], str],
) -> Content:
    """Decode PING, PONG or MEET, which is an event if its role, slots or suspects changed."""
    down = (each for each in body.gossip if each.flags & (bus.PFAIL | bus.FAILED))
    suspects = sorted(named(bus.text(each.raw_id)) for each in down)
    primary = named(header.primary_id)
    owned = slots.describe(header.slots)
    summary = f"has slots {owned or 'none'} (config epoch {header.config_epoch})"
    if primary:
        summary = f"is a replica of {primary}"
    if suspects:
        summary += f" and suspects {listed(suspects)}"
    fields |= {"primary": primary or None, "slots": owned, "suspects": suspects}
    return Content(name, f"reported to {to} that it {summary}", fields, topic="header")
