"""The verdict on a primary with replicas and Sentinels, of which any may be missing.

Every Sentinel acts on its own view. A failover needs one that gets enough votes, sees a replica
that it may promote, and has the rights to reconfigure the nodes.
"""

import re
from collections.abc import Generator, Iterator
from contextlib import suppress
from typing import Final

from pyredis.protocol.client.blocking import ClientError
from pyredis.protocol.client.info import parse_pairs
from pyredis.protocol.client.replies import text
from pyredis.tools.console import ToolError
from pyredis.tools.doctor import copies
from pyredis.tools.doctor.facts import Finding, Server, error, for_all, names, unchecked, warning
from pyredis.tools.doctor.sentinel_views import GroupMembers, Member, View, listed
from pyredis.tools.doctor.survey import Survey, resolve

_VOTE_REQUEST: Final = ("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "127.0.0.1", "6379", "0", "*")
_NODE_COMMANDS: Final = (
    ("INFO",),
    ("PING",),
    ("EXEC",),
    ("SLAVEOF", "NO", "ONE"),
    ("CONFIG", "REWRITE"),
    ("CLIENT", "KILL", "TYPE", "normal"),
)
"""What Sentinel must be allowed on a node. One denial aborts the transaction with SLAVEOF."""
_SENTINEL_CLIENT: Final = re.compile(r" name=sentinel-\S+-cmd .* user=(\S+)")
# These limits are those of ``sentinel/rules/selection.py``, and of Redis.
_INFO_AGE_MAX_MS: Final = 30_000
_LINK_DOWN_FACTOR: Final = 10
_DEFAULT_PRIORITY: Final = 100
_NO_FAILOVER: Final = "If the primary fails, there is no failover."


def recognizes(entry: Server) -> bool:
    """Return True: what belongs to no other kind of group is examined as this one."""
    return True


def examine(survey: Survey, entry: Server) -> Iterator[Finding]:
    """Yield the findings about the group of a node, or about all groups of a Sentinel."""
    if entry.mode != "sentinel":
        groups = [GroupMembers(survey, entry)]
    elif monitored := listed(survey.clients[entry], "MASTERS"):
        groups = [GroupMembers(survey, entry, each["name"]) for each in monitored]
    else:
        raise ToolError(f"{entry.name} monitors no group.")
    for group in groups:
        yield from group.gaps
        yield from _monitored(survey, group) if group.views else _unmonitored(group)
    views = (view for group in groups for view in group.views)
    members = (each for view in views for each in (view.primary, *view.replicas, *view.peers))
    yield from survey.absentees(each.address for each in members if each.is_connected)


def _unmonitored(group: GroupMembers) -> Iterator[Finding]:
    if not group.gaps:
        yield error(
            f"No Sentinel is connected to {names(group.nodes)}.",
            "If the primary fails, nothing takes over until an operator steps in.",
            "Run two replicas and three Sentinels. If there are Sentinels, check their auth-pass "
            "and tls-replication, and give the doctor the address of one.",
            "too-few-sentinels",
        )
    if primary := next((node for node in group.nodes if node.is_primary), None):
        yield from copies.examine(f"the data of {primary.name}", primary, group.nodes)


def _monitored(survey: Survey, group: GroupMembers) -> Iterator[Finding]:
    latest = max(group.views, key=lambda view: int(view.primary["config-epoch"])).primary
    name = latest["name"]
    primary = survey.find(latest.address)
    if primary is None or not primary.is_primary:
        if not _is_hidden(survey, latest):
            state = "is a replica" if primary else "does not answer"
            yield error(
                f"{name} has no primary: its Sentinels name {latest['ip']}:{latest['port']}, which "
                f"{state}.",
                "Clients cannot write.",
                "Start it. pyredis why says what keeps a failover from replacing it.",
            )
        return
    views = [view for view in group.views if survey.find(view.primary.address) is primary]
    leaders = yield from _election(survey, group, views)
    yield from _choice(survey, name, primary, leaders or views)
    yield from _misjudged(survey, group.views)
    yield from copies.examine(name, primary, group.nodes)
    yield from for_all(
        (node for node in group.nodes if node.config and not copies.required_replicas(node)),
        warning(
            "Writes need no replica on {}.",
            "A primary that is cut off keeps acknowledging writes after it has been replaced. All "
            "are lost when the partition heals.",
            "Set min-replicas-to-write 1 and min-replicas-max-lag 10 on every node, and have two "
            "replicas, so that a new primary still has one.",
            "split-brain",
        ),
    )


def _is_hidden(survey: Survey, member: Member) -> bool:
    return survey.is_hidden(member.address, is_seen_up=member.is_connected)


# The election


def _election(
    survey: Survey, group: GroupMembers, views: list[View]
) -> Generator[Finding, None, list[View]]:
    """Yield what endangers the election, and return the views of the Sentinels that can win it."""
    name = views[0].primary["name"]
    leaders = []
    counts = []  # a phrase for each Sentinel
    objections = []
    spare = 0  # the most votes that any Sentinel gets beyond those that it needs
    for view in views:
        votes = 1
        for peer in view.peers:
            try:
                objection = _objection(survey, group, view, peer)
            except ClientError as failure:
                objection = ""
                yield unchecked(f"The Sentinels' rights on {peer['ip']}:{peer['port']}", failure)
            if objection:
                objections.append(f"{peer['ip']}:{peer['port']} {objection}")
            else:
                votes += 1
        counts.append(f"{view.sentinel.name} can get {votes} of {view.votes_needed}")
        if votes >= view.votes_needed:
            leaders.append(view)
            spare = max(spare, votes - view.votes_needed)
    details = "".join(f" {each}." for each in dict.fromkeys(objections))
    cure = (
        "Let all Sentinels monitor the group, reach each other and log in (sentinel-pass). If one "
        "is gone for good, send SENTINEL RESET to the others."
        if objections
        else "Run three or five Sentinels on separate machines, with a majority as the quorum."
    )
    if not spare and (twins := _with_copied_id(survey, views)):
        details += f" {names(twins)} have the same ID, and count as one voter."
        cure = "Stop all but one, remove the line 'sentinel myid' from their files, and start them."
    peers = (peer for view in views for peer in view.peers)
    if not leaders and not any(_is_hidden(survey, peer) for peer in peers):
        seen = f"No Sentinel of {name} gets the votes that it needs: {', '.join(counts)}.{details}"
        yield error(seen, _NO_FAILOVER, cure, "too-few-sentinels")
    elif objections or not spare:
        yield warning(
            f"The Sentinels of {name} can spare {spare} of their votes.{details}",
            f"If {spare + 1} of them {'fail' if spare else 'fails'} with the primary, there is no "
            "failover.",
            cure,
            "too-few-sentinels",
        )
    sentinels = [view.sentinel for view in views]
    yield from copies.shared_voters(sentinels, views[0].votes_needed, f"Sentinels of {name}")
    return leaders


def _with_copied_id(survey: Survey, views: list[View]) -> list[Server]:
    """Return Sentinels that share one ID, as after a copy of a sentinel.conf, if there are any."""
    by_id: dict[str, list[Server]] = {}
    for view in views:
        with suppress(ClientError):
            own_id = text(survey.clients[view.sentinel].call("SENTINEL", "MYID"))
            by_id.setdefault(own_id, []).append(view.sentinel)
    return next((sentinels for sentinels in by_id.values() if len(sentinels) > 1), [])


def _objection(survey: Survey, group: GroupMembers, candidate: View, peer: Member) -> str:
    """Return why a peer would not vote for a Sentinel, or "". Raises ClientError.

    SENTINEL CKQUORUM asks only the first question: it counts every peer that answers PING.
    """
    voter = survey.find(peer.address)
    if not peer.is_up or (voter is None and not peer.is_connected):
        return "runs, but gives other Sentinels no valid reply" if voter else "does not answer"
    if voter is None:
        return ""  # the report says that it was not examined
    if voter in group.indifferent:
        return "does not monitor the group"
    # A request for a vote names the primary by its address.
    voters_view = next((view for view in group.views if view.sentinel is voter), candidate)
    ours = candidate.primary
    theirs = voters_view.primary
    if resolve(ours["ip"]) != resolve(theirs["ip"]) or ours["port"] != theirs["port"]:
        return f"takes {theirs['ip']}:{theirs['port']} for the primary"
    user = _setting(survey, candidate.sentinel, "sentinel-user")
    denials = survey.denials(voter, user, [_VOTE_REQUEST])
    return f"denies requests for votes ({denials[0]})" if denials else ""


def _setting(survey: Survey, sentinel: Server, name: str) -> str:
    """Return a global setting of a Sentinel, or "" if it has none. Raises ClientError."""
    reply = survey.clients[sentinel].call("SENTINEL", "CONFIG", "GET", name)
    return parse_pairs(reply).get(name, "")


# The replica


def _choice(survey: Survey, name: str, primary: Server, leaders: list[View]) -> Iterator[Finding]:
    """Yield what is wrong with the replica that these Sentinels would promote."""
    known: dict[Server, Member] = {}
    eligible = []
    reasons = {}
    for member in (each for view in leaders for each in view.replicas):
        if _is_hidden(survey, member):
            return  # it may be the one; the report says that it was not examined
        replica = survey.find(member.address)
        reason = _why_ineligible(member) if replica else "does not answer"
        if replica is not None and member.is_up:
            known[replica] = member
        if replica is not None and not reason:
            eligible.append(replica)
        reasons[member["name"]] = reason or "does not get the primary's writes"
    current = [each for each in known if copies.is_in_sync(each, primary)]
    candidates = [each for each in current if each in eligible]
    if not candidates:
        if any(int(view.primary["num-slaves"]) > len(view.replicas) for view in leaders):
            yield unchecked(f"The replicas of {name}", "Some are hidden by replica-announced no")
            return
        why = "; ".join(f"{replica} {reason}" for replica, reason in reasons.items())
        yield error(
            f"No replica of {name} can take over with its data: {why or 'none is known'}.",
            "If the primary fails, there is no failover, or one that loses writes.",
            "Add a replica with a replica-priority above 0, which the Sentinels reach and can log "
            "in to, and whose link to the primary is up.",
            "wrong-address",
        )
        return
    best = min(map(_rank, candidates))
    preferred = [each for each in dict.fromkeys(eligible) if _rank(each) < best]
    if preferred and not all(_compares_data(survey, view.sentinel) for view in leaders):
        yield error(
            f"The Sentinels prefer {names(preferred)}, without the writes of {primary.name}.",
            "If the primary fails, the other nodes copy that replica, and lose those writes.",
            "Repair its link to the primary, or set its replica-priority to 0 until then.",
            "wrong-address",
        )
    # Among those with the best priority, the offsets at the time of the failure will decide.
    best_priority = min(map(_priority, candidates))
    for each in candidates:
        if _priority(each) == best_priority:
            _, port = known[each].address
            yield from copies.examine_successor(survey, primary, each, current, port)
    for node in (primary, *current):
        yield from _rights(survey, node)


def _why_ineligible(replica: Member) -> str:
    """Return why a Sentinel would not promote a replica, or ""."""
    if not replica.is_up:
        return "is down for the Sentinels"
    if not replica["runid"] or int(replica["info-refresh"]) > _INFO_AGE_MAX_MS:
        return "does not answer their INFO"
    if replica["slave-priority"] == "0":
        return "has replica-priority 0"
    limit_ms = _LINK_DOWN_FACTOR * int(replica["down-after-milliseconds"])
    return "lost its link long ago" if int(replica["master-link-down-time"]) > limit_ms else ""


def _rank(replica: Server) -> tuple[int, int]:
    """Return the order of Redis' choice; the smallest is promoted."""
    return _priority(replica), -replica.number("slave_repl_offset")


def _priority(replica: Server) -> int:
    """Return the priority that a Sentinel sees. A node that acts as a primary reports none."""
    return _DEFAULT_PRIORITY if replica.is_primary else replica.number("slave_priority")


def _compares_data(survey: Survey, sentinel: Server) -> bool:
    """Return whether a Sentinel has ``best-copy``, with which the priority does not come first."""
    try:
        extensions = _setting(survey, sentinel, "ha-extensions").split(",")
    except ClientError:
        return False
    return "all" in extensions or "best-copy" in extensions


def _rights(survey: Survey, node: Server) -> Iterator[Finding]:
    """Yield a finding unless the users as whom Sentinels are connected can reconfigure a node."""
    what = f"The Sentinels' rights on {node.name}"
    try:
        clients = text(survey.clients[node].call("CLIENT", "LIST", "TYPE", "normal"))
        users = dict.fromkeys(_SENTINEL_CLIENT.findall(clients))
        denials = [each for user in users for each in survey.denials(node, user, _NODE_COMMANDS)]
    except ClientError as failure:
        yield unchecked(what, failure)
        return
    if not users:
        yield unchecked(what, "No client has a Sentinel's name, which takes CLIENT SETNAME")
    if denials:
        yield error(
            f"The Sentinels cannot reconfigure {node.name}: {'; '.join(denials)}.",
            "It can neither be promoted, nor be made to follow a new primary.",
            "Give their user the rights +multi +exec +ping +info +role +subscribe +publish "
            "+slaveof +config|rewrite +client +script|kill allchannels.",
        )


def _misjudged(survey: Survey, views: list[View]) -> Iterator[Finding]:
    """Yield a warning for each node that answers the doctor, but not some Sentinel."""
    doubters: dict[Server, list[Server]] = {}
    for view in views:
        for member in (view.primary, *view.replicas):
            if not member.is_up and (node := survey.find(member.address)):
                doubters.setdefault(node, []).append(view.sentinel)
    for node, sentinels in doubters.items():
        yield warning(
            f"{node.name} answers the doctor, but is down for {names(sentinels)}.",
            "Such a Sentinel cannot promote that replica, or tries to replace that primary.",
            "Check its auth-pass and tls-replication, and its route to that address.",
            "wrong-address",
        )
