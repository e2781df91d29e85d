"""What Sentinel tells the story of a run; ``lab/run/narrator.py`` defines the interface."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from pyredis.lab.run.narrator import (
    OVERDUE_MS,
    Answer,
    Clock,
    Content,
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
from pyredis.protocol.client.replies import Reply, text
from pyredis.sentinel.model.events import Member
from pyredis.sentinel.model.failover import Mode
from pyredis.sentinel.model.failover import State as FailoverState
from pyredis.sentinel.model.messages import parse_hello
from pyredis.sentinel.rules import detection, election, failover, timer
from pyredis.sentinel.rules.detection import confirms_sdown, down_at
from pyredis.sentinel.rules.election import next_attempt_ms
from pyredis.sentinel.rules.tilt import Tilt
from pyredis.sentinel.server import explain
from pyredis.sentinel.server.service import SentinelNode

if TYPE_CHECKING:
    from pyredis.node.node import Node
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.instances import Instance

HELLO_CHANNEL: Final = b"__sentinel__:hello"
_IS_MASTER_DOWN: Final = "SENTINEL is-master-down-by-addr"

_DEMOTION: Final = Sentence(
    "decided to demote {server} to a replica of {primary}",
    is_major=True,
    note="A Sentinel first waits 8 s, in case another one has just promoted that server. And it "
    "looks only when the reply to an INFO arrives, every 10 s. pyredis' defaults skip this wait "
    "for a primary that a failover has replaced.",
    note_after_ms=8000,
)
_SENTENCES: Final = {
    "MonitoringStarted": Sentence("began to monitor {primary} as {group}, with quorum {quorum}"),
    "GroupReset": Sentence("forgot the replicas and Sentinels of {group}"),
    "ReplicaAdded": Sentence("listed {replica} as a replica"),
    "MarkedSdown": Sentence(
        "marked {member} as down ([SDOWN](term:sdown)): {reason:words} "
        "({ping_error:symptom} for {silence_ms:ms}, [down-after](term:down-after) "
        "{down_after_ms:ms})",
        is_major=True,
        ends="detect",
        about="member",
    ),
    "ClearedSdown": Sentence(
        "no longer saw {member} as down (end of [SDOWN](term:sdown))",
        is_major=True,
        about="member",
        clears=True,
    ),
    "MarkedOdown": Sentence(
        "reached the [quorum](term:quorum) of {quorum} for {group} ([ODOWN](term:odown)), "
        "counting {agreeing:list}",
        is_major=True,
        ends="agree",
    ),
    "ClearedOdown": Sentence(
        "cleared ODOWN: the quorum of {quorum} no longer sees the primary down"
    ),
    "TiltEntered": Sentence(
        "entered [TILT](term:tilt) mode after a {reason:words} of {gap_ms:ms}, and "
        "suspended failure detection",
        is_major=True,
    ),
    "TiltExited": Sentence("left TILT mode", is_major=True),
    "EpochAdvanced": Sentence("advanced to [epoch](term:epoch) {epoch}"),
    "ElectionStarted": Sentence(
        "started an [election](term:election) in [epoch](term:epoch) {epoch} to replace {primary}, "
        "needing {needed} of {voters} votes"
    ),
    "VoteGranted": Sentence("voted for {candidate} in [epoch](term:epoch) {epoch}"),
    "VoteRefused": Sentence("refused to vote for {candidate} in epoch {epoch}: {reason:words}"),
    "VoteReceived": Sentence(
        "learned that {voter} voted for {vote[leader]} in epoch {vote[epoch]}"
    ),
    "Elected": Sentence(
        "became the [leader](term:leader-of-a-failover) for {group} in [epoch](term:epoch) {epoch}",
        is_major=True,
        ends="elect",
    ),
    "ElectionLost": Sentence(
        "lost the [election](term:election) in epoch {epoch} (votes needed: {tally[needed]})",
        is_major=True,
    ),
    "ReplicaIneligible": Sentence("excluded {replica} from the selection: {reason:words}"),
    "ReplicaSelected": Sentence("selected {replica} to replace {primary}", is_major=True),
    "FailoverStateChanged": Sentence("set the failover state to {new:lower} ({transition:words})"),
    "FailoverAborted": Sentence(
        "aborted the [failover](term:failover) of epoch {epoch}: {reason:words}", is_major=True
    ),
    "ReplicaPromoted": Sentence(
        "confirmed the promotion of {replica} in [epoch](term:epoch) {epoch}",
        is_major=True,
        ends="promote",
        promotes="replica",
    ),
    "PrimarySwitched": Sentence("began to send clients to {new} instead of {old}"),
    "ReconfigurationSent": Sentence(
        "decided to make {server} follow {primary}: {reason:words}",
        by_reason={"WRONG_ROLE": _DEMOTION},
    ),
}

_Code = explain.Requirement
_REQUIREMENTS: Final = (
    Requirement(_Code.NO_TILT, "it is not in TILT mode", "was in TILT mode", Tilt.check),
    Requirement(
        _Code.SDOWN,
        "it sees the primary as down",
        "did not see the primary as down",
        detection.check_sdown,
        is_automatic=True,
    ),
    Requirement(
        _Code.QUORUM,
        "it has counted a quorum (ODOWN)",
        "saw the primary as down, but did not mark it ODOWN",
        detection.check_odown,
        is_automatic=True,
    ),
    Requirement(
        _Code.TURN,
        "it has made or voted for no recent attempt",
        "paused for twice failover-timeout after an attempt that it had made or voted for",
        election.start_if_needed,
        is_automatic=True,
    ),
    Requirement(
        _Code.NO_DELAY,
        "the time to start an election has come",
        "waited to start an election",
        timer.tick,
        is_automatic=True,
    ),
    Requirement(
        _Code.VOTES,
        "it has counted the votes of a majority of all Sentinels, and of a quorum",
        "was a candidate, and had not won",
        failover.wait_start,
    ),
    Requirement(
        _Code.SELECTION,
        "it has selected a replica",
        "had begun a failover, and had not selected a replica",
        failover.select_slave,
    ),
    Requirement(
        _Code.PROMOTION,
        "that replica is a primary",
        "waited for the selected replica to report that it is a primary",
        failover.wait_promotion,
    ),
    Requirement(
        _Code.RECONFIGURATION,
        "the other replicas follow it",
        "waited for the other replicas to follow the new primary",
        failover.reconf_slaves,
    ),
)


class SentinelNarrator(Narrator):
    """The narrator of groups that Sentinels monitor."""

    sentences = _SENTENCES
    requirements = _REQUIREMENTS
    flags = ("SDOWN", "ODOWN")

    def node_id(self, node: Node) -> str:
        """Return the ID of a Sentinel; "" for a data node."""
        return node.service.machine.settings.my_id if isinstance(node, SentinelNode) else ""

    def address_of(self, value: object) -> tuple[str, int] | None:
        """Return the host and port of a group's member; None for any other value."""
        return (value.host, value.port) if isinstance(value, Member) else None

    def state(self, node: Node, clock: Clock, names: Names) -> State:
        """Return the state of a Sentinel or a data node."""
        if isinstance(node, SentinelNode):
            return _state(node, clock, names)
        return super().state(node, clock, names)

    def answers(self, node: Node, clock: Clock, names: Names) -> Iterator[Answer]:
        """Yield a Sentinel's reply to SENTINEL WHY for each of its groups."""
        if not isinstance(node, SentinelNode):
            return
        machine = node.service.machine
        now_ms = clock_ms(clock)
        for name, group in machine.groups.items():
            unmet, _ = explain.first_unmet(group, machine.tilt, now_ms)
            yield Answer(
                group=name,
                lines=answer_lines(explain.why(group, machine.tilt, now_ms), names),
                unmet=unmet.name,
                manual=group.failover.is_active and group.failover.mode is not Mode.AUTOMATIC,
                awaits_ping=unmet is explain.Requirement.SDOWN and explain.is_counting_down(group),
            )

    def request(self, name: str, argv: list[Any], to: str, names: Names) -> Content | None:
        """Describe a hello, or a request for a report or a vote."""
        if name == "PUBLISH" and argv[1] == HELLO_CHANNEL:
            return _hello(argv[2], to, names)
        if name != _IS_MASTER_DOWN:
            return None
        host, _port, epoch, candidate = map(text, argv[2:6])
        primary = names.host(host)
        fields = {"primary": primary, "epoch": int(epoch), "candidate": names.named(candidate)}
        if candidate == "*":
            description = f"asked {to} whether {primary} is down"
        else:
            description = f"asked {to} for a vote in epoch {epoch}"
        return Content(name, description, fields, topic=f"{name} {primary}")

    def reply(self, request: str, reply: Reply, to: str, names: Names) -> Content | None:
        """Describe a hello that a server passes on, or a report with perhaps a vote."""
        if not isinstance(reply, list):
            return None
        if reply[:2] == [b"message", HELLO_CHANNEL]:
            return _hello(reply[2], to, names)
        if request != _IS_MASTER_DOWN:
            return None
        down = reply[0] == 1
        vote = names.named(text(reply[1]))
        epoch = reply[2]
        answer = f"replied to {to}: the primary is {'down' if down else 'not down'}"
        if vote != "*":
            answer += f"; its vote in epoch {epoch} is for {vote}"
        return Content("reply", answer, {"down": down, "vote": vote, "epoch": epoch}, topic=request)


def _hello(payload: bytes, to: str, names: Names) -> Content:
    hello = parse_hello(payload)
    if hello is None or hello.config_epoch == 0:  # Before the first failover, there is no news.
        return Content("hello")
    author = names.named(hello.run_id)
    group = hello.group
    primary = names.host(hello.primary_host)
    epoch = hello.config_epoch
    fields = {"sentinel": author, "group": group, "primary": primary, "config_epoch": epoch}
    summary = f"sent {to} a hello: the primary of {group} is {primary} (config epoch {epoch})"
    return Content("hello", summary, fields, topic=f"hello {group}")


def _state(node: SentinelNode, clock: Clock, names: Names) -> State:
    def host(member: Instance) -> str:
        return names.host(member.host, member.port)

    machine = node.service.machine
    groups = list(machine.groups.values())
    down = (each for group in groups for each in group.members() if each.is_down)
    active = (group.failover.state.value for group in groups if group.failover.is_active)
    return {
        "role": "sentinel",
        "primary": host(groups[0].announced_primary) if groups else None,
        "groups": {group.name: host(group.announced_primary) for group in groups},
        "epoch": machine.shared.current_epoch,
        "config_epoch": groups[0].config_epoch if groups else 0,
        "vote": (names.ids.get(groups[0].vote.leader) if groups else None),
        "suspects": sorted({host(each) for each in down}),
        "failed": [host(each.primary) for each in groups if each.odown_since_ms is not None],
        "phase": "tilt" if machine.shared.in_tilt else next(active, ""),
        "deadline": next_deadline(clock, _timers(node, clock, names)),
        "reports": next(_reports(groups, clock_ms(clock), names), None),
        "ballot": next(_ballots(groups, names), None),
    }


def _reports(groups: list[Group], now_ms: int, names: Names) -> Iterator[State]:
    for group in groups:
        if group.primary.is_down:
            others = sum(confirms_sdown(group, now_ms, peer) for peer in group.peers.values())
            about = names.host(group.primary.host, group.primary.port)
            yield {"about": about, "count": 1 + others, "needed": group.settings.quorum}


def _ballots(groups: list[Group], names: Names) -> Iterator[State]:
    for group in groups:
        if group.failover.is_active and group.failover.mode is not Mode.FORCED:
            epoch = group.failover.epoch
            votes = {group.my_id: group.vote}
            votes |= {peer.run_id: peer.reported_vote for peer in group.peers.values()}
            voters = [
                names.named(voter)
                for voter, vote in votes.items()
                if vote.leader == group.my_id and vote.epoch == epoch
            ]
            needed = election.votes_needed(election.count_voters(group), group.settings.quorum)
            won = group.failover.state is not FailoverState.WAIT_START
            yield {"epoch": epoch, "voters": voters, "needed": needed, "won": won}


def _timers(node: SentinelNode, clock: Clock, names: Names) -> Iterator[Timer]:
    machine = node.service.machine
    if machine.shared.in_tilt:
        yield Timer(machine.tilt.ends_ms, machine.tilt.since_ms, "TILT")
        return
    for group in machine.groups.values():
        primary = group.primary
        since_ms = primary.link.ping_pending_since_ms
        if not primary.is_down and since_ms is not None and since_ms + OVERDUE_MS < clock_ms(clock):
            name = f"down-after of {names.host(primary.host, primary.port)}"
            yield Timer(down_at(group, primary)[0], since_ms, name)
        if group.odown_since_ms is not None and not group.failover.is_active:
            yield Timer(next_attempt_ms(group), group.voted_ms, "next attempt")
            if delay := group.extensions.delay(clock_ms(clock)):
                yield Timer(delay.end_ms, group.odown_since_ms, "election delay")
