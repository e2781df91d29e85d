"""What a member reports: INFO, ROLE, RAFT WHY, and its answers to Sentinel's commands.

To clients and tools, the leader is a primary and the followers are its replicas. Where they expect
a replication offset, they get an index of the log.
"""

from collections.abc import Iterator
from enum import Enum, auto
from typing import TYPE_CHECKING

from pyredis.raft.extensions.recovery import Phase
from pyredis.raft.rules import Role
from pyredis.raft.server.links import host_and_port

if TYPE_CHECKING:
    from pyredis.protocol.resp import Reply
    from pyredis.raft.server.service import Service

Fields = Iterator[tuple[str, object]]


def followers(service: Service) -> list[str]:
    """Return the peers that have answered this leader lately; none if this member does not lead."""
    if not service.machine.leading_term:
        return []
    raft, answered_ms = service.raft, service.machine.quorum.answered_ms
    since_ms = service.engine.monotonic_ms - raft.election_timeout_ms
    return [
        peer
        for peer in raft.peers
        if raft.match_index[peer] and answered_ms[peer] > since_ms and not service.links[peer].error
    ]


def raft_info(service: Service) -> Fields:
    """Yield the fields of INFO raft."""
    raft, log = service.raft, service.raft.log
    yield "raft_id", raft.me
    yield "raft_group_name", service.engine.config.raft_group_name
    yield "raft_nodes", " ".join(service.engine.config.raft_nodes)
    yield "raft_role", raft.role.value
    yield "raft_term", raft.current_term
    yield "raft_leader", raft.leader_id or ""
    yield "raft_may_vote", int(service.machine.recovery.phase is Phase.RECOVERED)
    yield "raft_last_index", log.last_index
    yield "raft_commit_index", raft.commit_index
    yield "raft_applied_index", min(service.dataset.applied_index, raft.commit_index)
    yield "raft_snapshot_index", log.snapshot_index
    yield "raft_log_bytes", log.bytes_after(log.snapshot_index)
    yield "raft_tail_bytes", log.bytes_after(log.base_index) - log.bytes_after(log.snapshot_index)
    yield "raft_held_bytes", service.output.size_bytes
    yield "raft_last_write_status", "err" if service.storage.error else "ok"
    if not service.machine.leading_term:
        return
    connected = followers(service)
    for number, peer in enumerate(raft.peers):
        state = "online" if peer in connected else "offline"
        yield (
            f"raft_follower{number}",
            f"id={peer},state={state},match_index={raft.match_index[peer]}",
        )


def replication_info(service: Service) -> Fields:
    """Yield the fields of INFO replication that have a meaning in a Raft group."""
    raft, machine = service.raft, service.machine
    yield "role", "master" if machine.leading_term else "slave"
    if not machine.leading_term:
        host, port = host_and_port(raft.leader_id or "?:0")
        yield "master_host", host
        yield "master_port", port
        yield "master_link_status", "up" if raft.leader_id else "down"
        yield "master_sync_in_progress", int(service.dataset.is_loading)
        yield "slave_repl_offset", service.dataset.applied_index
        yield "slave_read_only", 1
    connected = followers(service)
    yield "connected_slaves", len(connected)
    for number, peer in enumerate(connected):
        host, port = host_and_port(peer)
        lag_s = (service.engine.monotonic_ms - machine.quorum.answered_ms[peer]) // 1000
        offset = raft.match_index[peer]
        yield f"slave{number}", f"ip={host},port={port},state=online,offset={offset},lag={lag_s}"
    state = "failover-in-progress" if machine.transfer.is_active else "no-failover"
    yield "master_failover_state", state
    yield "master_repl_offset", service.dataset.applied_index


def role(service: Service) -> Reply:
    """Return the reply to ROLE."""
    raft, index = service.raft, service.dataset.applied_index
    if not service.machine.leading_term:
        host, port = host_and_port(raft.leader_id or "?:0")
        return [
            b"slave",
            host.encode(),
            port,
            b"connected" if raft.leader_id else b"connect",
            index,
        ]
    replicas = [(*host_and_port(peer), raft.match_index[peer]) for peer in followers(service)]
    return [b"master", index, [[str(value).encode() for value in replica] for replica in replicas]]


# As a Sentinel


def as_primary(service: Service) -> dict[bytes, bytes]:
    """Describe the leader as SENTINEL MASTER does. If none is known, the primary is down."""
    raft = service.raft
    flags = "master" if raft.leader_id else "s_down,o_down,master,disconnected"
    details = {
        "config-epoch": raft.current_term,
        "quorum": raft.majority,
        "num-slaves": 0,
        "num-other-sentinels": len(raft.peers),
    }
    name = service.engine.config.raft_group_name
    return _instance(name, raft.leader_id or raft.me, flags, details)


def as_sentinels(service: Service) -> list[dict[bytes, bytes]]:
    """Describe the peers as SENTINEL SENTINELS does."""
    return [_instance(peer, peer, "sentinel", {}) for peer in service.raft.peers]


def _instance(name: str, member: str, flags: str, details: dict[str, int]) -> dict[bytes, bytes]:
    host, port = host_and_port(member)
    fields = {"name": name, "ip": host, "port": port, "flags": flags, **details}
    return {field.encode(): str(value).encode() for field, value in fields.items()}


# RAFT WHY


class Requirement(Enum):
    """What a member needs in order to serve clients, in the order in which it gets these."""

    DISK = auto()
    FILES = auto()
    TIMER = auto()
    PRE_VOTES = auto()
    VOTES = auto()
    OPENING_ENTRY = auto()
    NONE = auto()


def why(service: Service, decisions: list[str]) -> dict[bytes, object]:
    """Return the reply to RAFT WHY: a text, or a list of texts, for each topic.

    The last three topics are for programs. ``codes`` has the name of the first unmet
    ``Requirement``, and ``leader-id`` is empty if this member knows no leader.
    """
    errors = [f"{link.peer}: {link.error}" for link in service.links.values() if link.error]
    unmet, explanation = first_unmet(service)
    # A member that cannot write its log takes no part, so it does not learn of a new leader.
    leader_id = None if unmet is Requirement.DISK else service.raft.leader_id
    return {
        b"leader": explanation.encode(),
        b"peers": [error.encode("utf-8", "replace") for error in errors],
        b"last-decisions": [decision.encode() for decision in decisions],
        b"codes": [unmet.name.encode()],
        b"leader-id": (leader_id or "").encode(),
        b"term": b"%d" % service.raft.current_term,
    }


def first_unmet(service: Service) -> tuple[Requirement, str]:
    """Return what this member lacks, and a text that says who leads or why nobody does."""
    raft = service.raft
    machine = service.machine
    phase = service.machine.recovery.phase
    leader = (
        f"{raft.leader_id} leads term {raft.current_term}"
        if raft.leader_id
        else "no leader is known"
    )
    if error := service.storage.error:
        return Requirement.DISK, f"this member takes no part, as it cannot write its log: {error}"
    if phase is Phase.ASKING:
        start = "with outdated files" if raft.log.last_index else "without files"
        text = f"this member has started {start}, and cannot vote"
        return Requirement.FILES, f"{text}; {_recovery(service)}"
    if phase is Phase.CATCHING_UP:
        _, goal_index = machine.recovery.goal
        goal = f"once a leader has restored its log up to entry {goal_index}"
        return Requirement.FILES, f"{leader}; this member may vote {goal}"
    if service.is_serving:
        return Requirement.NONE, leader
    if raft.role is Role.LEADER:
        return Requirement.OPENING_ENTRY, f"{leader}, and serves once its first entry is applied"
    if raft.role is Role.CANDIDATE:
        return (
            Requirement.VOTES,
            f"{leader}; this member is a candidate in term {raft.current_term}",
        )
    if supporters := len(machine.pre_voting.supporters):
        support = f"{supporters} of {len(raft.peers) + 1} members would vote for this one"
        return Requirement.PRE_VOTES, f"{leader}; {support}, and an election needs {raft.majority}"
    waiting = "" if raft.leader_id else "; this member waits for its election timer"
    return Requirement.TIMER, leader + waiting


def _recovery(service: Service) -> str:
    raft, answers = service.raft, service.machine.recovery.answers
    silent = [peer for peer in raft.peers if peer not in answers]
    if silent and not any(answer.term for answer in answers.values()):
        return f"a new group needs all its members, and has not heard {', '.join(silent)}"
    intact = sum(answer.is_recovered for answer in answers.values())
    return (
        f"it needs the answers of {raft.majority} members with their files, among them a leader, "
        f"and has {intact}"
    )
