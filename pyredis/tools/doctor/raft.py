"""The verdict on a Raft group, for the loss of its leader.

No acknowledged write can be lost, so the question is whether the followers can elect one of their
own, and whether that one can then lead all others. Followers exchange nothing while they have a
leader, so a fault between two of them shows only in an election. RAFT PING tries those routes.
"""

import contextlib
from collections.abc import Iterator
from itertools import permutations
from typing import Final

from pyredis.base.quorum import majority
from pyredis.local import WaitTimeoutError, wait_until
from pyredis.protocol.client.blocking import ClientError
from pyredis.protocol.client.replies import text
from pyredis.raft.server.links import NO_REPLY_YET, host_and_port
from pyredis.tools.doctor import copies, raft_data
from pyredis.tools.doctor.facts import Finding, Server, error, for_all, unchecked, warning
from pyredis.tools.doctor.survey import TIMEOUT_S, Survey

_PEER_COMMANDS: Final = (("RAFT", "HELLO", "a", "b", "16", "c"), ("RAFT", "CALL", "a", "b", "c"))
_CURE: Final = (
    "Run all members, let each reach all others, and give them the same masteruser, masterauth, "
    "users and tls-replication."
)

Failures = dict[tuple[Server, Server], str]
"""Why one member gets no answer from another."""


def recognizes(entry: Server) -> bool:
    """Return whether a server is a member of a Raft group."""
    return "raft_nodes" in entry.info


def examine(survey: Survey, entry: Server) -> Iterator[Finding]:
    """Yield what would go wrong if the leader of a member's group failed."""
    addresses = [host_and_port(each) for each in entry.info["raft_nodes"].split()]
    found = survey.reach(addresses)
    members = [each for each in found if each.info.get("raft_nodes") == entry.info["raft_nodes"]]
    online = {follower for member in members for follower in _online_followers(member)}
    leaders = {each.info["raft_leader"] for each in members} - {""}
    seen_up = [host_and_port(each) for each in online | leaders]
    # The pitfall that such a finding names is about Sentinel.
    yield from (each._replace(pitfall="") for each in survey.absentees(seen_up))
    if any(survey.is_hidden(each, is_seen_up=each in seen_up) for each in addresses):
        return
    leader = max(members, key=lambda each: (each.is_primary, each.number("raft_term")))
    if not leader.is_primary:
        cure = "Unless an election is under way, pyredis why gives the reason."
        yield error("The group has no leader.", "It serves no client.", cure)
        return
    followers = [each for each in members if each is not leader]
    current = [each for each in followers if each.info["raft_id"] in online]
    yield from for_all(
        (each for each in found if each is not leader and each not in current),
        warning(
            f"The writes of {leader.name} do not reach {{}}.",
            "Such a member cannot take over, and a majority has one member less to spare.",
            "pyredis why shows the leader's last error for it.",
        ),
    )
    group_name = leader.info["raft_group_name"]
    yield from for_all(
        (each for each in followers if each.info["raft_group_name"] != group_name),
        error(
            f"The group has another name on {{}} than on {leader.name}.",
            "Clients that ask such a member do not find the next leader.",
            "Give all members the same raft-group-name.",
        ),
    )
    needed = majority(len(addresses))
    yield from copies.shared_voters(members, needed, "members")
    try:
        failures = _ping(survey, current, members)
        winners = [each for each in current if _votes(each, followers, failures) >= needed]
        yield from _election(leader, current, followers, failures, needed)
        yield from _routes(survey, leader, current, failures, winners)
        for each in winners:
            yield from copies.examine_memory(leader, each)
    except ClientError as failure:
        yield unchecked("Whether the followers reach each other", failure)
    yield from raft_data.examine(survey, leader, current)


def _online_followers(member: Server) -> Iterator[str]:
    """Yield the IDs of the followers that a member reaches as their leader."""
    for line in member.info.values():
        if line.startswith("id=") and ",state=online," in line:
            yield line.removeprefix("id=").partition(",")[0]


def _ping(survey: Survey, callers: list[Server], members: list[Server]) -> Failures:
    """Let followers call all members, and return the calls that fail. Raises ClientError."""
    by_id = {each.info["raft_id"]: each for each in members}
    failures = Failures()

    def have_ended() -> bool:
        failures.clear()
        for caller in callers:
            reply = survey.clients[caller].call("RAFT", "WHY")
            for line in reply[reply.index(b"peers") + 1]:
                peer, _, why = text(line).partition(": ")
                if peer in by_id:
                    failures[caller, by_id[peer]] = why
        return NO_REPLY_YET not in failures.values()

    for caller in callers:
        survey.clients[caller].call("RAFT", "PING")
    with contextlib.suppress(WaitTimeoutError):
        wait_until(have_ended, TIMEOUT_S, "all calls have ended")
    return failures


def _votes(candidate: Server, voters: list[Server], failures: Failures) -> int:
    """Return how many of these members a candidate can ask for their votes, itself included."""
    if candidate.info["raft_may_vote"] != "1":
        return 0
    return sum((candidate, voter) not in failures for voter in voters)


def _election(
    leader: Server, current: list[Server], followers: list[Server], failures: Failures, needed: int
) -> Iterator[Finding]:
    """Yield a finding if, for some order of the lengths of their logs, no follower can win."""
    # A follower that cannot win may have the longest log. It then votes for nobody else either.
    voters = list(followers)
    candidates = list(current)
    while losers := [each for each in candidates if _votes(each, voters, failures) < needed]:
        voters = [each for each in voters if each not in losers]
        candidates = [each for each in candidates if each not in losers]
    if not candidates:
        reasons = (
            f"{each.name} can get {votes} of the {needed} votes that it needs"
            for each in current
            if (votes := _votes(each, followers, failures)) < needed
        )
        yield error(
            f"The loss of {leader.name} can leave the group without a leader: "
            f"{'; '.join(reasons) or 'too few followers are in touch'}.",
            "No write is lost, but the group is down until that member returns. A follower with "
            "the last write votes for no other that lacks it.",
            _CURE,
        )


def _routes(
    survey: Survey, leader: Server, current: list[Server], failures: Failures, winners: list[Server]
) -> Iterator[Finding]:
    """Yield a finding for each member that a follower cannot call. Raises ClientError.

    It is an error if the follower is one of the possible ``winners`` of an election.
    """
    for caller, peer in permutations([leader, *current], 2):
        if caller is leader or not caller.config:  # the report says that its settings are unknown
            continue
        # An open connection stays logged in, but a member that restarts needs a new one.
        user = caller.config["masteruser"]
        password = caller.config["masterauth"]
        failure = failures.get((caller, peer), "")
        why = failure or copies.refusal(survey, peer, user, password, _PEER_COMMANDS)
        if why:
            is_harmful = caller in winners and (failure or peer is leader)
            finding = error if is_harmful else warning
            yield finding(
                f"{caller.name} cannot connect to {peer.name}: {why.rstrip('.')}.",
                "It would get no vote from that member, and as the leader could send it no writes.",
                _CURE,
            )
