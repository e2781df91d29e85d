"""The invariants that every run must keep, whatever the scenario says.

Most are checked during the run, some at its end. The checkers do not use the code that they check:
they compare the data, streams and replies of servers with what Redis guarantees. (That is less than
linearizability.)

    equal-data    Two servers with the same (replid, offset) have the same data and TTLs, even if
                  they were there at different times.
    same-stream   All servers have the same byte at each offset of a replication stream.
    wait          WAIT never counts more replicas than have the client's last write at that moment.
    lost-write    Each acknowledged write that is gone has a cause from a closed list. See
                  ``loss_checker.py``.
    takeover      A new primary has the writes of a primary that hands over, and those of every
                  replica that could have taken over. A violation is reported as lost-write.
    guard         With ``startup-guard``, a restarted primary erases no write on a replica that
                  could reach it (``guarded.py``). A violation is reported as lost-write.
    full-sync     No replica gets a full sync if the backlog has all that it needs.
    restart       After a restart, a server has the first n writes that it had before. With an
                  append-only file n is as large as the fsync policy guarantees; after a shutdown
                  that saved, all writes are there.
    defect        No server reports a bug, and no replica refuses the stream of its primary,
                  except a command of a script that has withheld writes with ``redis.set_repl``.
    down          At the end, no server has exited unexpectedly.
    client        Every client was served.

``Checkers`` passes the events of a run to ``replication_checks.py``, ``restart_check.py`` and
``loss_checker.py``, and itself makes the checks that need no record of the past.
``checks_made`` counts how often each check had something to compare.
"""

from collections.abc import Callable, Collection, Iterator
from functools import partial
from typing import TYPE_CHECKING

from pyredis.lab.checks.common import CommonCheckers
from pyredis.lab.checks.loss_checker import Findings, LossChecker
from pyredis.lab.checks.losses import bitmap
from pyredis.lab.checks.outcome import Violation
from pyredis.lab.checks.replication_checks import (
    EqualDataCheck,
    FullSyncCheck,
    SameStreamCheck,
    comparable,
)
from pyredis.lab.checks.restart_check import RestartCheck
from pyredis.lab.clients.client import SimClient
from pyredis.lab.clients.connection import ReplyPosition
from pyredis.lab.clients.ledger import missing_writes
from pyredis.lab.nodes.node import ProcessState, SimNode
from pyredis.lab.nodes.server import SimDataNode
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.world.network import Endpoint

if TYPE_CHECKING:
    from pyredis.lab.checks.failover_model import FailoverModel
    from pyredis.lab.scenario.vocabulary import Check


class Checkers(CommonCheckers):
    """The checker of all invariants in one simulated run with asynchronous replication."""

    def __init__(self, failover_model: FailoverModel, report: Callable[[Violation], None]) -> None:
        run = failover_model.run
        super().__init__(run, report)
        self.loss_checker = LossChecker(failover_model, partial(self.fail, "lost-write"))
        self._copies = self.loss_checker.copies
        self.ever_on = self._copies.ever_on
        self._equal_data = EqualDataCheck(self)
        self._same_stream = SameStreamCheck(self)
        self._full_syncs = FullSyncCheck(self, run)
        self._restarts = RestartCheck(self, run, self._copies)
        for node in self._nodes.values():
            node.on_stream_change = self._full_syncs.check
            node.on_end = self._on_end
            node.on_ready = self._on_ready
            node.on_copy = self._on_copy
            node.on_batch = self._copies.observe
            node.on_request = self.on_command
            node.may_fail_in_stream = self._may_fail_on_replicas

    # Events of the servers

    def on_command(self, node: SimNode, argv: list[bytes]) -> None:
        """Record an operator's command that a server is about to execute."""
        self._copies.on_command(node, argv)

    def _on_ready(self, node: SimDataNode) -> None:
        self.checks_made["defect"] += 1  # Each process whose log is watched counts once.
        self._copies.on_ready(node, self._restarts.describe_exit(node))
        self._restarts.check(node)

    def _on_copy(self, node: SimDataNode) -> None:
        self._copies.on_copy(node)
        self._restarts.on_copy(node)

    def _on_end(self, node: SimDataNode) -> None:
        self._copies.on_end(node)
        self._restarts.on_end(node)
        self._full_syncs.on_end(node)
        self._equal_data.invalidate(node)
        self._same_stream.invalidate(node)

    def _may_fail_on_replicas(self, command: str) -> bool:
        """Return whether a script that withholds writes from the replicas has used a command.

        This searches the script's text for the name in single quotes. Any other spelling is not
        recognized, so that the error is reported.
        """
        literal = f"'{command.upper()}'"
        return any(
            "redis.set_repl" in script and literal in script.upper()
            for script in self._scripts_sent()
        )

    def _scripts_sent(self) -> Iterator[str]:
        """Yield the scripts that the scenario's steps have sent so far."""
        for step in self._run.scenario.steps:
            match step.action:
                case Command(argv=["EVAL", script, *_]) if step.time_us <= self._now_us():
                    yield script

    # Replies to clients

    def mark(self, endpoint: Endpoint) -> ReplyPosition:
        """Return the replication state of a server that is replying to a client."""
        node = endpoint.owner
        assert isinstance(node, SimDataNode)
        stream = node.parts.replication.history
        return ReplyPosition(node.name, self._now_us(), stream.replid, stream.offset)

    def on_wait(self, client: SimClient, node: str, number: int, count: int) -> None:
        """Check a WAIT reply, which claims that ``count`` replicas have the client's last write.

        A replica that has lost the write in a power cut or a CLUSTER RESET still counts, as long as
        the primary cannot know that. If the primary has deleted the write since, only the offsets
        can tell which of the others have had it.
        """
        if count > 0:  # a count of 0 cannot be too high
            self.checks_made["wait"] += 1
        lost = self._lost_replicas(self._nodes[node])
        ever_on = self._copies.ever_on(client.name, number)
        holders = [
            name
            for name, each in self._nodes.items()
            if name != node
            and (
                self._holds(each, client, number)
                or (name in lost and (name in ever_on or self._held_before(each, client, number)))
            )
        ]
        if node in ever_on and not self._holds(self._nodes[node], client, number):
            beyond = self._replicas_beyond(client.ledger.acknowledged[number])
            holders = sorted({*beyond, *lost.intersection(ever_on)})
        if count > len(holders):
            self.fail(
                "wait",
                f"{node} replied to {client.name} that {count} replicas have write {number}; "
                f"replicas that have it: {', '.join(holders) or 'none'}",
            )

    def _replicas_beyond(self, reply: ReplyPosition) -> list[str]:
        """Return the other servers that have applied a primary's stream up to one reply."""
        names = []
        for name, node in self._nodes.items():
            if name != reply.node and node.incarnation > 0:
                replid, offset = node.position
                if replid == reply.replid and offset >= reply.offset:
                    names.append(name)
        return names

    def _holds(self, node: SimDataNode, client: SimClient, number: int) -> bool:
        if node.incarnation == 0:
            return False
        if node.state is ProcessState.DOWN:
            return self._held_before(node, client, number)
        ledger = bitmap(node.engine.ks.dbs[0].data.get(client.ledger.key, b""))
        return not missing_writes(ledger, [number])

    def _held_before(self, node: SimDataNode, client: SimClient, number: int) -> bool:
        """Return whether a server had the write when its process last ended."""
        return not missing_writes(self._restarts.ledger_at_exit(node, client.name), [number])

    def _lost_replicas(self, node: SimDataNode) -> set[str]:
        """Return the replicas that have left without the primary knowing yet.

        One that has stopped replicating may still wait for its disk before it closes the link.
        """
        sessions = node.parts.replication.primary.replicas
        connections = [each.connection for each in sessions]
        peers = [each.peer for each in connections if isinstance(each, Endpoint)]
        return {peer.host.name for peer in peers if not peer.open or self._has_left(peer.host.name)}

    def _has_left(self, name: str) -> bool:
        """Return whether a host has a server that follows no primary."""
        return name in self._nodes and self._nodes[name].parts.replication.address is None

    # Requests of the simulation

    def compare(self) -> int:
        """Compare the data of servers that now have the same replication ID and offset.

        Return the number of keys compared, as a measure of the cost.
        """
        return self._equal_data.check_aligned(self._comparable_nodes())

    def sample(self) -> None:
        """Compare each server's data and replication stream with all that were recorded so far."""
        for node in self._comparable_nodes():
            self._same_stream.check(node)
            self._equal_data.check(node)

    def _comparable_nodes(self) -> list[SimDataNode]:
        running = (node for node in self._nodes.values() if node.state is ProcessState.UP)
        return [node for node in running if comparable(node.parts)]

    def findings_of(self, client: SimClient) -> Findings:
        """Return which of the client's acknowledged writes are now lost, unavailable or split."""
        return self.loss_checker.findings(client)

    def has_primary(self, client: SimClient) -> bool:
        """Return whether a running primary is responsible for a client's writes."""
        return bool(self.loss_checker.serving(client))

    def count_of(self, check: Check) -> int:
        """Return how often a check has had something to compare."""
        return self._copies.takeovers if check == "takeover" else super().count_of(check)

    # At the end

    def finish(self, *, complete: bool, exempt: Collection[str] = ()) -> None:
        """Run the final checks, as the base class describes."""
        for node in self._nodes.values():
            self._equal_data.invalidate(node)  # A defect may change data but not the offset.
        super().finish(complete=complete, exempt=exempt)
        self.checks_made["takeover"] = self._copies.takeovers
        if complete:
            self._check_reads()

    def _check_reads(self) -> None:
        """Check that GET returns the same ledger as the server has in its memory."""
        for node in self._nodes.values():
            if node.state is not ProcessState.UP:
                continue
            for client in self._clients.values():
                value = node.engine.ks.dbs[0].data.get(client.ledger.key)
                if value is None:
                    continue
                before = bitmap(value)
                reply = node.ask_now("GET", client.ledger.key)
                if reply is None or (isinstance(reply, bytes) and reply != before):
                    self.fail("lost-write", f"{node.name} serves a stale ledger of {client.name}")
