"""What Raft tells the story of a run; ``lab/run/narrator.py`` defines the interface."""

from bisect import bisect_right
from collections.abc import Iterator
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from pyredis.lab.run.narrator import (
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
    next_deadline,
)
from pyredis.protocol import pipelines
from pyredis.raft import messages
from pyredis.raft.actions import Refusal, StepDown
from pyredis.raft.extensions.pre_vote import PreVoting
from pyredis.raft.extensions.recovery import Phase, Recovery
from pyredis.raft.machine import Machine
from pyredis.raft.rules import Raft, Role
from pyredis.raft.server import status
from pyredis.raft.server.dataset import ID_LENGTH
from pyredis.raft.server.links import REQUEST_TYPES, message_of
from pyredis.raft.server.node import RaftNode
from pyredis.raft.server.service import Service

if TYPE_CHECKING:
    from pyredis.node.node import Node
    from pyredis.protocol.client.replies import Reply
    from pyredis.raft.log import Log

_SHORT_LOG: Final = 8  # The picture of a longer log has no room for commands.
_FRAMING: Final = (b"SELECT", b"MULTI", b"EXEC")

_SENTENCES: Final = {
    "LeaderMissed": Sentence(
        "had not heard its [leader](term:leader-of-raft) {leader} for {silence_ms:ms}",
        is_major=True,
        ends="detect",
        about="leader",
    ),
    "PreVoteStarted": Sentence("asked whether it could win term {term}"),
    "PreVoteRefused": Sentence("would not vote for {candidate}: {why}"),
    "ElectionStarted": Sentence(
        "became a [candidate](term:candidate) in [term](term:term) {term}",
        is_major=True,
        ends="agree",
    ),
    "VoteGranted": Sentence("voted for {candidate} in term {term}"),
    "VoteRefused": Sentence("refused to vote for {candidate} in term {term}: {why}"),
    "Elected": Sentence(
        "became the [leader](term:leader-of-raft) of [term](term:term) {term}, with the "
        "votes of {voters:list}",
        is_major=True,
        ends="elect",
        promotes="self",
    ),
    "LeaderAccepted": Sentence("began to follow {leader} in term {term}"),
    "SteppedDown": Sentence("stopped leading [term](term:term) {term}: {why}", is_major=True),
    "EntriesRefused": Sentence("refused the entries of {leader} from {first_index} on: {why}"),
    "EntriesDiscarded": Sentence(
        "discarded its [log](term:log) from [entry](term:entry) {first_index} on", is_major=True
    ),
    "SnapshotInstalled": Sentence(
        "installed a [snapshot](term:snapshot) of the entries up to {index}", is_major=True
    ),
    "TransferAbandoned": Sentence(
        "stayed the leader, as no follower had taken over", is_major=True
    ),
    "TransferDeclined": Sentence("declined to take over, as it had not applied its log"),
    "GroupFounded": Sentence("learned from all members that the group is new"),
    "RollbackNoticed": Sentence(
        "found that {follower} lacked the acknowledged entry {match_index}", is_major=True
    ),
    "VoteSuspended": Sentence("gave up its vote, since its log had gone back", is_major=True),
    "Recovered": Sentence(
        "had caught up after the loss of its files, and could vote again", is_major=True
    ),
}

_Code = status.Requirement
_REQUIREMENTS: Final = (
    Requirement(_Code.DISK, "it can write its log", "could not write its log", Service.flush),
    Requirement(
        _Code.FILES,
        "it has its files, or has made up for their loss",
        "could not vote, since it had started with missing or outdated files",
        Recovery.check_log,
    ),
    Requirement(
        _Code.TIMER,
        "its election timer has run out",
        "started no election, since its timer had not run out",
        Machine.tick,
        is_automatic=True,
    ),
    Requirement(
        _Code.PRE_VOTES,
        "a majority would vote for it",
        "found no majority that would vote for it",
        PreVoting.on_reply,
        is_automatic=True,
    ),
    Requirement(
        _Code.VOTES,
        "it has the votes of a majority",
        "was a candidate, and had not won",
        Raft.count_vote,
    ),
    Requirement(
        _Code.OPENING_ENTRY,
        "it has committed an entry of its own term",
        "led, but had not committed an entry of its own term",
        Raft.advance_commit_index,
    ),
)


class RaftNarrator(Narrator):
    """The narrator of Raft groups."""

    sentences = _SENTENCES
    reasons = {each.name: each.value for each in (*Refusal, *StepDown)}  # noqa: RUF012
    requirements = _REQUIREMENTS
    has_streams = False
    sample_us = 0  # A log changes with each message.

    def state(self, node: Node, clock: Clock, names: Names) -> State:
        """Return a member's role, log, timer and votes."""
        assert isinstance(node, RaftNode)
        machine = node.service.machine
        state = rules_state(machine.raft, clock, names)
        state["held"] = sum(each.held_bytes > 0 for each in node.engine.sessions.values())
        state["commands"] = _commands(machine.raft.log)
        state["nexts"] = {
            names.named(peer): index
            for peer, index in machine.raft.next_index.items()
            if machine.raft.role is Role.LEADER
        }
        if supporters := machine.pre_voting.supporters:
            state["ballot"] = _ballot(machine.raft, state["epoch"] + 1, supporters, names)
        if machine.recovery.phase is not Phase.RECOVERED:
            state |= {"phase": "recovering", "vote": None, "deadline": None}
        return state

    def answers(self, node: Node, clock: Clock, names: Names) -> Iterator[Answer]:
        """Yield a member's reply to RAFT WHY."""
        assert isinstance(node, RaftNode)
        unmet, text = status.first_unmet(node.service)
        answer = {b"failover": text, b"peers": status.why(node.service, [])[b"peers"]}
        yield Answer(group="", lines=answer_lines(answer, names), unmet=unmet.name, manual=False)

    def request(self, name: str, argv: list[Any], to: str, names: Names) -> Content | None:
        """Describe one of Raft's requests."""
        if name != "RAFT" or argv[1] != b"CALL":
            return None
        return describe_request(message_of(REQUEST_TYPES[argv[3]], argv[4:]), to, names)

    def reply(self, request: str, reply: Reply, to: str, names: Names) -> Content | None:
        """Describe the reply to one of Raft's requests."""
        kind = REQUEST_TYPES.get(request.replace("heartbeat", "AppendEntries").encode())
        if kind is None:
            return None
        return describe_reply(request, message_of(messages.REPLY_TYPES[kind], reply), to, names)


def rules_state(raft: Raft, clock: Clock, names: Names) -> State:
    """Return the part of a member's card that the variables of Figure 2 determine."""
    is_leader = raft.role is Role.LEADER
    is_candidate = raft.role is Role.CANDIDATE
    end_ms = raft.election_deadline_ms
    timer = Timer(end_ms, end_ms - 2 * raft.election_timeout_ms, "election timer")
    return {
        "role": "primary" if is_leader else "replica",
        "primary": names.named(raft.leader_id) if raft.leader_id and not is_leader else None,
        "link": raft.leader_id is not None,
        "epoch": raft.current_term,
        "vote": raft.voted_for and names.named(raft.voted_for),
        "phase": "candidate" if is_candidate else "",
        "ballot": _ballot(raft, raft.current_term, raft.votes, names) if is_candidate else None,
        "deadline": None if is_leader else next_deadline(clock, [timer]),
        "log": _runs(raft.log),
        "snapshot": raft.log.snapshot_index,
        "commit": raft.commit_index,
        "matches": {names.named(peer): at for peer, at in raft.match_index.items() if is_leader},
    }


def _ballot(raft: Raft, term: int, voters: set[str], names: Names) -> State:
    return {"epoch": term, "voters": sorted(map(names.named, voters)), "needed": raft.majority}


def describe_request(request: messages.Request, to: str, names: Names) -> Content:
    """Describe a request. One without entries is a heartbeat."""
    kind = type(request).__name__
    fields = message_fields(request, names)
    match request:
        case messages.AppendEntries(entries=()):
            return Content("heartbeat")
        case messages.AppendEntries(prev_log_index=before, entries=entries):
            first = before + 1
            last = before + len(entries)
            what = f"entry {first}" if first == last else f"the entries {first} to {last}"
            return Content(kind, f"sent {to} {what}", fields, topic=kind)
        case messages.RequestVote():
            return Content(kind, f"asked {to} for its vote in term {request.term}", fields)
        case messages.PreVote():
            return Content(kind, f"asked {to} whether it would vote for it", fields)
        case messages.InstallSnapshot():
            return Content(kind, f"sent {to} a part of its snapshot", fields)
        case messages.HandOver():
            return Content(kind, f"asked {to} to hand over", fields)
        case messages.Ping():
            return Content(kind, f"pinged {to}", fields)
        case messages.Rejoin():
            return Content(kind, f"told {to} that its log had gone back", fields)
        case messages.TimeoutNow():
            return Content(kind, f"asked {to} to take over", fields, is_major=True)
    return Content(kind, f"asked {to} for its term and the end of its log", fields, topic=kind)


def describe_reply(request: str, reply: messages.Reply, to: str, names: Names) -> Content:
    """Describe the reply to a request with this name."""
    fields = message_fields(reply, names)
    verdict = fields.get("success", fields.get("vote_granted"))
    if request == "heartbeat" and verdict:
        return Content("reply")
    answer = {True: ": yes", False: ": no", None: ""}[verdict]
    return Content("reply", f"replied to {to} in term {reply.term}{answer}", fields, topic=request)


def message_fields(message: messages.Request | messages.Reply, names: Names) -> dict[str, Any]:
    """Return the fields of a message as JSON values. Of entries, only the terms are kept."""
    fields: dict[str, Any] = {}
    for name, value in message._asdict().items():
        if name == "entries":
            fields[name] = [entry.term for entry in value]
        elif name != "data":  # the bytes of a snapshot
            fields[name] = names.named(value) if type(value) is str else value
    return fields


def _commands(log: Log) -> list[str] | None:
    """Return the first write of each entry, or None if the log is long or has a snapshot."""
    if log.snapshot_index or log.last_index > _SHORT_LOG:
        return None
    return [_first_write(log[index].command) for index in range(1, log.last_index + 1)]


@lru_cache(maxsize=2 * _SHORT_LOG)
def _first_write(command: bytes) -> str:
    """Return the first two words of an entry's first write, such as "SET x"; "" if it has none."""
    if len(command) <= ID_LENGTH:
        return ""
    requests, _ = pipelines.parse(command)
    words = next((argv[:2] for argv in requests if argv[0] not in _FRAMING), [])
    return f"{b' '.join(words).decode(errors='replace'):.40}"


def _runs(log: Log) -> list[list[int]]:
    """Return the term, the first and the last index of each run of entries with one term."""
    runs = []
    first = log.snapshot_index + 1
    while first <= log.last_index:
        term = log.term_at(first)
        end = bisect_right(range(log.last_index + 1), term, first, key=log.term_at)
        runs.append([term, first, end - 1])
        first = end
    return runs
