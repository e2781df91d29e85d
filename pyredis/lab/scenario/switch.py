"""The action ``switch NODE``: a planned failover to a replica, which loses no write.

In each kind of deployment the primary pauses writes until the replica has caught up. What differs
is the command that asks for this:

    replication   FAILOVER TO, to the primary; then REPLICAOF, to its other replicas
    Sentinel      SENTINEL FAILOVER ... COORDINATED, while the replica has the best priority
    cluster       CLUSTER FAILOVER, to the replica
    Raft          FAILOVER TO, to the leader

Scenarios and ``pyredis up`` run this same procedure.
"""

from collections.abc import Callable, Generator, Iterator
from typing import Any, Final

from pyredis.lab.scenario.groups import GroupQueries, as_fields
from pyredis.lab.scenario.procedure import WAIT, WAIT_MS, Procedure, ProcedureError, Request
from pyredis.lab.scenario.vocabulary import Deployment
from pyredis.protocol.client.replies import Reply, text

LIMIT_MS: Final = 25_000
"""How long each wait may take. Sentinels demote a former primary within twenty seconds."""
_PAUSE_MAX_MS: Final = 5000  # of writes; the same as in a cluster


def switch(
    run: GroupQueries, kind: Deployment, name: str, address: Callable[[str], str]
) -> Procedure:
    """Promote the replica ``name``. Raises ProcedureError if that is refused or takes too long.

    ``kind`` is as in ``Scenario.kind``. ``address`` returns a node's ``IP port``.
    """
    if not run.is_up(name):
        raise ProcedureError(f"{name} is down")
    primary = yield from _wait(lambda: _primary_of(run, kind, name), f"{name} follows no primary")
    if primary == name:
        raise ProcedureError(f"{name} is already a primary")
    if kind == "cluster":
        yield name, "CLUSTER FAILOVER"
        yield from _wait_for_promotion(run, name)
        return
    # After a full sync the primary learns only a little later that the replica is online.
    yield from _wait(
        lambda: _is_online_replica(run, primary, name),
        f"{name} is not an online replica of a primary",
    )
    if kind == "sentinels":
        yield from _ask_sentinel(run, name)
        return
    yield primary, f"FAILOVER TO {address(name)} TIMEOUT {_PAUSE_MAX_MS}"
    yield from _wait_for_promotion(run, name)
    if kind == "replication":
        for other in run.monitors():
            if _followed(run, run.ask(other, ["ROLE"])) == primary:
                yield other, f"REPLICAOF {address(name)}"


def _ask_sentinel(run: GroupQueries, name: str) -> Procedure:
    # A Sentinel that has not yet reconnected to a restarted replica would promote another one.
    sentinel, group = yield from _wait(
        lambda: next(_sentinels_with_replica(run, name), None),
        f"no Sentinel sees {name} as a connected replica",
    )
    reply = run.ask(name, ["CONFIG", "GET", "replica-priority"])
    if not (priority := as_fields(reply).get("replica-priority")):
        raise ProcedureError(f"{name} does not report its replica-priority: {text(reply)}")
    yield name, "CONFIG SET replica-priority 1"  # the lowest is chosen
    failure = None  # not ``finally``: a generator that is closed must not yield
    try:
        yield sentinel, f"SENTINEL FAILOVER {group} COORDINATED"
        yield from _wait_for_promotion(run, name)
    except ProcedureError as error:
        failure = error
    yield name, f"CONFIG SET replica-priority {priority}"
    yield name, "CONFIG REWRITE"  # the Sentinel has made the node write the other priority
    if failure is not None:
        raise failure


def _wait[T](find: Callable[[], T | None], problem: str) -> Generator[Request, Any, T]:
    """Poll ``find`` until its result is true, and return it. Raises ProcedureError at the limit."""
    for _ in range(LIMIT_MS // WAIT_MS):
        if found := find():
            return found
        yield WAIT
    raise ProcedureError(f"{problem} after {LIMIT_MS // 1000} s")


def _wait_for_promotion(run: GroupQueries, name: str) -> Procedure:
    yield from _wait(lambda: _is_primary(run.ask(name, ["ROLE"])), f"{name} is not a primary")


def _primary_of(run: GroupQueries, kind: Deployment, name: str) -> str:
    """Return the primary to which a node is connected, or its own name if it is a primary.

    Return "" while this is unclear: a former primary that has just started does not know yet that
    it was replaced.
    """
    role = run.ask(name, ["ROLE"])
    if not _is_primary(role):
        return _followed(run, role) if isinstance(role, list) and b"connected" in role else ""
    if kind == "cluster":
        return name if "cluster_state:ok" in text(run.ask(name, ["CLUSTER", "INFO"])) else ""
    if kind == "sentinels":
        named = (_node_of(run, group) for _, group in _groups(run))
        return name if name in named else ""
    return name


def _is_online_replica(run: GroupQueries, primary: str, name: str) -> bool:
    """Return whether a primary lists ``name`` among its online replicas."""
    if ":" in primary:  # ``node_at`` returns host:port for an address that no server has.
        return False
    role = run.ask(primary, ["ROLE"])
    replicas = role[2] if _is_primary(role) else ()
    return any(run.node_at(text(host), text(port)) == name for host, port, _ in replicas)


def _sentinels_with_replica(run: GroupQueries, name: str) -> Iterator[tuple[str, str]]:
    """Yield (Sentinel, group) for each Sentinel that reaches both a replica and its primary."""
    for sentinel, group in _groups(run):
        for replica in _entries(run, sentinel, "REPLICAS", group["name"]):
            are_both_up = group["flags"] == "master" and replica["flags"] == "slave"
            is_linked = replica["master-link-status"] == "ok"
            if _node_of(run, replica) == name and are_both_up and is_linked:
                yield sentinel, group["name"]


def _groups(run: GroupQueries) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield each Sentinel that answers, with the fields of each of its groups."""
    for sentinel in run.monitors():
        yield from ((sentinel, group) for group in _entries(run, sentinel, "MASTERS"))


def _entries(run: GroupQueries, sentinel: str, *subcommand: str) -> list[dict[str, str]]:
    reply = run.ask(sentinel, ["SENTINEL", *subcommand])
    return list(map(as_fields, reply)) if isinstance(reply, list) else []


def _node_of(run: GroupQueries, fields: dict[str, str]) -> str:
    return run.node_at(fields["ip"], fields["port"])


def _is_primary(role: Reply) -> bool:
    return isinstance(role, list) and role[0] == b"master"


def _followed(run: GroupQueries, role: Reply) -> str:
    """Return the primary in a reply to ROLE, or "" if it is not the reply of a replica."""
    is_replica = isinstance(role, list) and role[0] == b"slave"
    return run.node_at(text(role[1]), text(role[2])) if is_replica else ""
