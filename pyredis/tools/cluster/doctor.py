"""``pyredis cluster doctor``: queries all nodes of a running cluster and explains its problems.

It works with both pyredis and Redis nodes. It changes nothing unless ``--repair`` is given; it then
repairs interrupted slot migrations, with the steps that it otherwise only prints.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterable
from typing import Final, NamedTuple

from pyredis.base.quorum import majority
from pyredis.cluster.model.slots import describe, of
from pyredis.protocol.client.blocking import Client, ClientError, ResponseError, Target
from pyredis.protocol.nodes import Line
from pyredis.tools.cluster.open_slots import STAGES, Diagnosis, Step, diagnose, opened
from pyredis.tools.cluster.views import View, disputed, read_view, uncovered
from pyredis.tools.console import ToolError

PAGE_KEYS: Final = 100
MOVE_MS: Final = 60_000
REPLY_S: Final = 10.0
_FAILED: Final = frozenset(("fail", "fail?"))


class Finding(NamedTuple):
    """One item of the report: a problem, or with ``is_note`` a note on a working cluster."""

    text: str
    is_note: bool = False


class Inspector:
    """The cluster being examined: connections to all reachable nodes, and their views of it."""

    def __init__(self, target: Target) -> None:
        """Query ``target`` and all nodes that it knows. Raises ClientError if ``target`` fails."""
        self._target = target
        self._clients: dict[str, Client] = {}
        self._movers: dict[str, Client] = {}  # connections that wait as long as MIGRATE may take
        self.views: list[View] = []
        self.unreachable: dict[str, str] = {}  # the error for each unreachable node, by address
        first = self._add(Client(target))
        for line in first.lines.values():
            if line is not first.myself and line.is_member:
                try:
                    self._add(self._connect(line))
                except ClientError as error:
                    self.unreachable[line.address] = str(error)

    def _connect(self, line: Line) -> Client:
        target = self._target._replace(host=line.host, port=line.port)
        if target.tls and line.hostname:  # the certificate may be valid only for the name
            with contextlib.suppress(ClientError):
                return Client(target._replace(host=line.hostname), REPLY_S)
        return Client(target, REPLY_S)

    def _add(self, client: Client) -> View:
        view = _query(client)
        self._clients[view.myself.id] = client
        self.views.append(view)
        return view

    def refresh(self) -> list[View]:
        """Query the reachable nodes again, and return their views. Raises ClientError."""
        self.views = [_query(client) for client in self._clients.values()]
        return self.views

    def find(self, name: str) -> Line:
        """Return the reachable node with this ID, or at this ``host:port``. Raises ToolError."""
        node_id = name
        host, _, port = name.rpartition(":")
        if port.isdecimal() and host and 0 < int(port[:6]) < 1 << 16:
            # The node is asked, since it has any number of names.
            with Client(self._target._replace(host=host.strip("[]"), port=int(port))) as client:
                node_id = client.call("CLUSTER", "MYID").decode()
        for view in self.views:
            if view.myself.id == node_id:
                return view.myself
        raise ToolError(f"{name} is not a reachable node of this cluster.")

    def close(self) -> None:
        """Close all connections."""
        for client in (*self._clients.values(), *self._movers.values()):
            client.close()

    def count(self, slot: int) -> dict[str, int]:
        """Return the number of keys in a slot on each primary, by node ID."""
        return {
            view.myself.id: self._clients[view.myself.id].call(
                "CLUSTER", "COUNTKEYSINSLOT", str(slot)
            )
            for view in self.views
            if view.myself.is_primary
        }

    def primaries(self) -> list[View]:
        """Return the views of the reachable primaries."""
        return [view for view in self.views if view.myself.is_primary]

    def diagnose(self) -> list[Diagnosis]:
        """Return a diagnosis of each slot that is importing or migrating on some primary."""
        primaries = self.primaries()
        return [diagnose(slot, primaries, self.count(slot)) for slot in opened(primaries)]

    def perform(self, step: Step) -> None:
        """Execute one repair step. Raises ClientError."""
        client = self._clients[step.node.id]
        if step.target is not None:
            self._move(step.node, step.slot, step.target)
            return
        try:
            client.call("CLUSTER", "SETSLOT", str(step.slot), *step.words)
        except ResponseError as error:
            # A node that has lost its last slot becomes a replica, and needs no more steps. At an
            # earlier step the error means a failover, and the keys are now on another node.
            is_cleanup = step.words[0] in ("NODE", "STABLE") and step.node.id not in step.words
            if not (is_cleanup and "only with masters" in str(error)):
                raise

    def _move(self, source: Line, slot: int, target: Line) -> None:
        """Migrate all keys of a slot. If both nodes have a key, the slot owner's value is kept.

        That is the value that clients have been using.
        """
        if source.id not in self._movers:
            timeout_s = MOVE_MS / 1000 + REPLY_S
            self._movers[source.id] = Client(self._clients[source.id].target, timeout_s)
        client = self._movers[source.id]
        # The source may reach the target at another address than this tool does.
        known = next(view for view in self.views if view.myself.id == source.id).lines
        peer = known.get(target.id, target)
        is_owner = bool(target.slots >> slot & 1)
        user, password = self._target.user, self._target.password
        login = ("AUTH2", user, password) if user else ("AUTH", password)
        place = peer.host, str(peer.port), "", "0", str(MOVE_MS)
        options = (*(() if is_owner else ("REPLACE",)), *(login if password else ()), "KEYS")
        while keys := client.call("CLUSTER", "GETKEYSINSLOT", str(slot), str(PAGE_KEYS)):
            try:
                client.call("MIGRATE", *place, *options, *keys)
            except ResponseError as error:
                if "BUSYKEY" not in str(error):
                    raise
                for key in keys:
                    self._return_to_owner(client, (*place, *options, key))

    def _return_to_owner(self, client: Client, words: tuple[str | bytes, ...]) -> None:
        """Move one key to the owner of its slot, or delete it if the owner has it."""
        try:
            client.call("MIGRATE", *words)
        except ResponseError as error:
            if "BUSYKEY" not in str(error):
                raise
            client.call("ASKING")
            client.call("DEL", words[-1])


def _query(client: Client) -> View:
    view = read_view(client.call("CLUSTER", "NODES").decode("utf-8", "replace"))
    view.myself.host, view.myself.port = client.target.host, client.target.port
    return view


# Findings


def examine(inspector: Inspector, diagnoses: Iterable[Diagnosis]) -> list[Finding]:
    """Return all findings about the cluster, the most serious first."""
    views = inspector.views
    found = [
        Finding(f"{address} is unreachable: {reason}")
        for address, reason in inspector.unreachable.items()
    ]
    if missing := uncovered(views):
        found.append(Finding(f"No reachable node serves these slots: {describe(missing)}"))
    if contested := disputed(views):
        claimants = sorted({view.myself.address for nodes in contested.values() for view in nodes})
        found.append(
            Finding(f"Several nodes claim slots {describe(of(contested))}: "
                    f"{', '.join(claimants)}. They agree within seconds if they reach each other.")
        )  # fmt: skip
    found += [_explain(inspector, each) for each in diagnoses]
    found += _disagreements(views)
    return found + _single_points_of_failure(views)


def _explain(inspector: Inspector, diagnosis: Diagnosis) -> Finding:
    lines = [f"Slot {diagnosis.slot} is open: {STAGES[diagnosis.stage]}."]
    counts = inspector.count(diagnosis.slot)
    for node in (view.myself for view in inspector.primaries()):
        if counts[node.id] or diagnosis.slot in (*node.migrating, *node.importing):
            lines.append(f"  keys at {node.address}: {counts[node.id]}")
    lines += [
        f"  {'next' if not at else 'then'}: {step}" for at, step in enumerate(diagnosis.steps)
    ]
    if diagnosis.steps:
        address = inspector.views[0].myself.address
        lines.append(f"  to run these steps: pyredis cluster doctor {address} --repair")
    return Finding("\n".join(lines))


def _disagreements(views: list[View]) -> Iterable[Finding]:
    """Yield findings where the views of the nodes disagree.

    A reachable node may be unknown to others, flagged PFAIL or FAIL, or listed with other slots.
    """
    for view in views:
        subject = view.myself
        known = {
            each.myself.address: each.lines.get(subject.id) for each in views if each is not view
        }
        disagreements = {
            "is not known to": [observer for observer, line in known.items() if line is None],
            "is reachable, but flagged PFAIL or FAIL by": [
                observer for observer, line in known.items() if line and line.flags & _FAILED
            ],
            "is listed with different slots by": [
                observer for observer, line in known.items() if line and line.slots != subject.slots
            ],
        }
        for text, nodes in disagreements.items():
            if nodes:
                yield Finding(f"{subject.address} {text} {', '.join(nodes)}")


def _single_points_of_failure(views: list[View]) -> list[Finding]:
    """Return notes on single points of failure.

    These are primaries without a replica, shards on a single host, and a host without which the
    primaries have no majority.
    """
    found: list[Finding] = []
    voters = [view.myself for view in views if view.myself.slots]
    hosts: dict[str, set[str]] = {}
    for voter in voters:
        replicas = [view.myself for view in views if view.myself.primary_id == voter.id]
        if not replicas:
            found.append(Finding(f"{voter.address} has slots and no replica", is_note=True))
        hosts[voter.address] = {voter.host, *(replica.host for replica in replicas)}
    alone = [name for name, places in hosts.items() if len(places) == 1]
    if alone and len({view.myself.host for view in views}) > 1:
        text = f"All copies of the data of these primaries are on one host: {', '.join(alone)}"
        found.append(Finding(text, is_note=True))
    host, count = Counter(voter.host for voter in voters).most_common(1)[0] if voters else ("", 0)
    if len(voters) - count < majority(len(voters)) and len(voters) > 1:
        text = f"{count} of {len(voters)} primaries are on {host}: without it there is no majority"
        found.append(Finding(text, is_note=True))
    return found


# The command


def check(entry: Target, should_repair: bool) -> int:
    """Report on the cluster of node ``entry``, or repair it. Return 0 if there are no problems."""
    with contextlib.closing(Inspector(entry)) as inspector:
        diagnoses = inspector.diagnose()
        if should_repair:
            return repair(inspector, diagnoses)
        return _show(examine(inspector, diagnoses), inspector)


def _show(findings: list[Finding], inspector: Inspector) -> int:
    for finding in findings:
        print(f"{'Note' if finding.is_note else 'Problem'}: {finding.text}")
    problems = sum(not finding.is_note for finding in findings)
    shards = sum(bool(view.myself.slots) for view in inspector.views)
    print(f"{len(inspector.views)} nodes, {shards} shards: {problems or 'no'} problems")
    return int(problems > 0)


def repair(inspector: Inspector, diagnoses: list[Diagnosis]) -> int:
    """Execute all repair steps. Return 1 if a migration stays unfinished, else 0.

    Raises ClientError.
    """
    for diagnosis in diagnoses:
        print(f"Slot {diagnosis.slot}: {STAGES[diagnosis.stage]}")
        for step in diagnosis.steps:
            print(f"  {step}", flush=True)
            inspector.perform(step)
    left = sum(not diagnosis.steps for diagnosis in diagnoses)
    done = len(diagnoses) - left
    print(f"{done} open slots repaired, {left} left" if diagnoses else "There are no open slots")
    return int(left > 0)
