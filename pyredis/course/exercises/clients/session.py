"""The clients of one run, their history, and the verdict on it.

A session needs a scheduler and a network, either simulated or real. Each
client is a *module* of its own, so clients share nothing but the servers, and cannot reach the
history, the clock or the verdict. The run ends when all clients have stopped, or at the first
finding.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from pyredis.course.exercises.clients.applications import APPLICATIONS, Conditions
from pyredis.course.exercises.clients.calls import Call, Finding, Score
from pyredis.course.exercises.clients.host import ClientHost
from pyredis.course.exercises.clients.targeted_faults import Shape
from pyredis.course.exercises.submission import Module
from pyredis.lab.checks.losses import seconds
from pyredis.lab.clients.load import NEVER_US
from pyredis.lab.history.operations import ClientHistory, ConsistencyVerdict, Operation
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.course.exercises.clients.exercise import Trial
    from pyredis.lab.world.network import SimNetwork
    from pyredis.lab.world.world import World


@contextmanager
def loaded(
    load: Callable[[str], AbstractContextManager[Module]], trial: Trial, servers: Sequence[str]
) -> Iterator[dict[str, Module]]:
    """Load a student's file once for each client, for a ``with`` block. Raises SubmissionError.

    ``load`` gets the source of the module ``lab``, in which ``servers`` are the addresses.
    """
    source = Path(__file__).with_name("library.py").read_text("utf-8")
    with ExitStack() as stack:
        modules = {}
        for client in trial.scenario.loads:
            library = f"{source}\nname = {client.name!r}\nservers = {list(servers)!r}"
            modules[client.name] = stack.enter_context(load(library))
        yield modules


class Session:
    """The clients of one run, their history, and the verdict on it."""

    def __init__(
        self,
        trial: Trial,
        modules: Mapping[str, Module],
        world: World,
        network: SimNetwork,
        on_end: Callable[[], None],
    ) -> None:
        """Start a client for each ``load`` of the trial. ``modules`` has their code, by name.

        Raises SubmissionError if the student's file cannot be executed.
        """
        level = trial.level
        affects_clients = level.pauses or (trial.targeted_fault and trial.targeted_fault.shapes)
        last_step_us = max((step.time_us for step in trial.scenario.steps), default=0)
        conditions = Conditions(
            servers=trial.exercise.servers,
            is_calm=not (level.faults or level.pauses or level.targeted_faults),
            has_pauses=bool(level.pauses),
            faults_end_us=NEVER_US if affects_clients else last_step_us,
            grace_us=[round(time_s * US_PER_S) for time_s in level.grace],
        )
        self.trial = trial
        self.application = APPLICATIONS[trial.exercise.application](conditions)
        self.world = world
        self.network = network
        self.client_history = ClientHistory()
        self.operations: dict[Call, Operation] = {}  # the same calls, as the page draws them
        self.finding: Finding | None = None
        self.is_over = False
        self.requests = 0
        self.sent: list[tuple[int, Shape]] = []  # the time and the shape of each round trip
        self.paused_until_us = 0  # the end of the latest pause of any client
        self._on_end = on_end
        for module in modules.values():
            module.call("lab.restart", ())
        self._clients = [
            ClientHost(self, load, modules[load.name]) for load in trial.scenario.loads
        ]
        world.at(trial.scenario.end_us, self.conclude)

    @property
    def score(self) -> Score:
        """The cost of the calls that have returned."""
        calls = [each for each in self.application.calls if each.has_returned]
        round_trips = sum(each.round_trips for each in calls) / max(1, len(calls))
        longest_us = max((each.waited_us for each in calls), default=0)
        return Score(round_trips, longest_us / US_PER_S)

    @property
    def hint(self) -> str:
        """Where to look for the cause of the finding; "" if it needs no hint."""
        return self.trial.level.hint if self.finding and self.finding.needs_hint else ""

    def details(self, calls: Iterable[Call]) -> list[str]:
        """Return calls as lines of text, each with its last requests."""
        lines = []
        for call in calls:
            if call.log or call.has_returned:
                lines.append(f"{call}:")
            lines += [f"    {line}" for line in call.log]
            if call.has_returned:
                lines.append(f"    {seconds(call.return_us)}  returned {call.result!r}")
        return lines

    def on_return(self, call: Call) -> None:
        """Check a call that has returned."""
        finding = next(self.application.check(call), None)
        limit_s = self.trial.level.outage
        if finding is None and call.waited_us > limit_s * US_PER_S:
            took = f"took {seconds(call.waited_us)}, and this level allows {limit_s:g} s"
            finding = Finding("calls return in time", f"{call} {took}.", (call,))
        if finding is not None:
            self.end(finding)
        elif all(client.is_done for client in self._clients):
            self.conclude()

    def conclude(self) -> None:
        """End the run, and check it as a whole."""
        self.end(next(self._final_findings(), None))

    def _final_findings(self) -> Iterator[Finding]:
        for client in self._clients:
            if client.call is not None and not client.is_done:
                yield self._not_served(client.call)
        limit = self.trial.level.round_trips
        mean = self.score.round_trips
        if limit and mean > limit:
            text = f"The average call needed {mean:.2f} round trips; this level allows {limit:g}."
            yield Finding("few round trips", text)
        yield from self.application.check_totals()

    def _not_served(self, call: Call) -> Finding:
        """Return the finding on the last call of a client that has not succeeded in the end."""
        now_us = self.world.now_us
        # A client that is refused again and again may have a call under way, too.
        is_stuck = not call.has_returned and call.call_us < now_us - US_PER_S
        what = f"{call} had not returned" if is_stuck else f"{call.client} was still refused"
        # Without faults, a call is stuck because of its own commands, which the log shows.
        needs_hint = not (is_stuck and self.application.conditions.is_calm)
        return Finding("clients are served", f"{what} at {seconds(now_us)}.", (call,), needs_hint)

    def end(self, finding: Finding | None) -> None:
        """End the run with a verdict, unless it has one. None means that it has passed."""
        if self.is_over:
            return
        self.is_over = True
        self.finding = finding
        shown = finding or Finding("the rules of the exercise", "")
        culprits = tuple(self.operations[call] for call in shown.calls)
        holds = finding is None
        self.client_history.verdict = ConsistencyVerdict(shown.rule, holds, culprits, shown.text)
        self._on_end()
