"""What the checkers of all kinds of deployment have in common, and what a run asks of them."""

from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Final

from pyredis.lab.checks.loss_checker import VIOLATION, Findings
from pyredis.lab.checks.losses import seconds
from pyredis.lab.checks.outcome import Violation
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.scenario.vocabulary import CHECKS, Check

if TYPE_CHECKING:
    from pyredis.lab.checks.checked_run import CheckedRun
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.clients.connection import ReplyPosition
    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.world.network import Endpoint

_SCRIPT_HINT: Final = (
    " Virtual time stands still during a script; to block a server, use DEBUG SLEEP"
)
_BAD_AOF_HINT: Final = (
    "; its AOF is damaged after a power cut, and with "
    "'set aof-load-corrupt-tail-max-size 65536' it would drop a damaged end (lesson 4)"
)


class CommonCheckers:
    """The checks of defects, exits and clients. A subclass adds those of the data."""

    ever_on: Callable[[str, int], list[str]] | None = None
    """Returns the servers that have had a client's write at any time, if that is recorded."""

    def __init__(self, run: CheckedRun, report: Callable[[Violation], None]) -> None:
        self.findings: dict[str, Findings] = {}  # at the end, by client
        self.checks_made: dict[Check, int] = dict.fromkeys(CHECKS, 0)
        self.exemptions_used: dict[str, int] = {}  # how often a check has needed each
        self._now_us: Callable[[], int] = lambda: run.world.now_us
        self._run = run
        self._nodes = run.nodes
        self._clients = run.clients
        self._report = report
        self._has_reported_loss = False
        for node in run.nodes.values():
            node.on_defect = lambda text: self.fail("defect", text)
            node.on_endless_script = lambda text: self.fail("script", text + _SCRIPT_HINT)

    def fail(self, kind: Check, text: str) -> None:
        """Report a violation."""
        if kind == "lost-write":
            self._has_reported_loss = True
        self._report(Violation(kind, text, self._now_us()))

    def count_of(self, check: Check) -> int:
        """Return how often a check has had something to compare."""
        return self.checks_made.get(check, 0)

    # For a subclass to implement

    def on_command(self, node: SimNode, argv: list[bytes]) -> None:
        """Record an operator's command that a server is about to execute."""
        raise NotImplementedError

    def mark(self, endpoint: Endpoint) -> ReplyPosition:
        """Return the position of a server that is replying to a client."""
        raise NotImplementedError

    def on_wait(self, client: SimClient, node: str, number: int, count: int) -> None:
        """Check a WAIT reply, which claims that ``count`` replicas have the client's last write."""
        raise NotImplementedError

    def compare(self) -> int:
        """Compare the data that servers have now. Return the number of keys, as the cost."""
        raise NotImplementedError

    def sample(self) -> None:
        """Compare each server with all that has been recorded so far."""
        raise NotImplementedError

    def findings_of(self, client: SimClient) -> Findings:
        """Return which of the client's acknowledged writes are now lost, unavailable or split."""
        raise NotImplementedError

    def has_primary(self, client: SimClient) -> bool:
        """Return whether a running primary is responsible for a client's writes."""
        raise NotImplementedError

    # At the end

    def finish(self, *, complete: bool, exempt: Collection[str] = ()) -> None:
        """Run the final checks. ``complete`` is False if the run has had a violation.

        Such a run may have faults that were still to be repaired, so servers and clients are not
        checked. Neither are those in ``exempt``: the scenario has expectations about them.
        """
        self.sample()
        self.findings = {name: self.findings_of(each) for name, each in self._clients.items()}
        self.checks_made["lost-write"] += sum(
            len(each.ledger.acknowledged) for each in self._clients.values()
        )
        for found in self.findings.values():
            for lost in found.lost:
                if lost.cause == VIOLATION and not self._has_reported_loss:
                    self.fail("lost-write", str(lost))
        if complete:
            self._check_servers(exempt)
            self._check_clients(exempt)

    def _check_servers(self, exempt: Collection[str]) -> None:
        """Check that no server has exited without a fault or command that caused it."""
        self.checks_made["down"] += len(self._nodes)
        for node in self._nodes.values():
            if (
                node.state is ProcessState.DOWN
                and node.exited_unexpectedly
                and node.name not in exempt
            ):
                text = f"{node.name} exited unexpectedly at {seconds(node.ended_us)}: {node.end}"
                if node.lost_power and node.has_rejected_aof:
                    text += _BAD_AOF_HINT
                self.fail("down", text)

    def _check_clients(self, exempt: Collection[str]) -> None:
        """Check that every client was served."""
        for client in self._clients.values():
            problem = client.problem()
            self.checks_made["client"] += 1
            if problem and client.name not in exempt:
                self.fail("client", problem)
