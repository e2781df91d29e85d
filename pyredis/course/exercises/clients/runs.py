"""Simulated runs of a student's client: one run, its shrinking and its story, and the marks."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from pyredis.course.exercises.clients.calls import Finding, Score
from pyredis.course.exercises.clients.session import Session, loaded
from pyredis.course.exercises.clients.targeted_faults import (
    FaultKind,
    Shape,
    TargetedFault,
    faults_targeting,
)
from pyredis.course.exercises.marks import Sheet, printable
from pyredis.course.exercises.submission import Module, SubmissionError
from pyredis.lab.checks.outcome import Outcome, Violation
from pyredis.lab.run.shrink import Shrinker
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.configuration import resolve
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import KINDS
from pyredis.lab.story.recorder import client_node, record_run
from pyredis.lab.story.summary import event_lines, note
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.course.exercises.clients.exercise import Client, Level, Trial
    from pyredis.lab.scenario.model import Scenario
    from pyredis.lab.story.format import State, Story

Modules = Mapping[str, Module]

_SHRINK_RUNS_MAX: Final = 12
_POSTPONE_MAX_US: Final = US_PER_S // 2  # the longest that a fault waits for its target command
_SCRIPT_DIVISOR: Final = 500  # clients send thousands of scripts, so each has a lower limit


def addresses(trial: Trial) -> list[str]:
    """Return the simulated addresses that clients are given, as the servers announce them."""
    scenario = trial.scenario
    host = "ip" if scenario.is_cluster else "host"
    return [resolve(f"{{{n}.{host}}}:{{{n}.port}}", scenario) for n in trial.exercise.servers]


class ClientRun(Simulation):
    """A simulation whose clients are a student's. Only their history can fail it."""

    def __init__(self, trial: Trial, modules: Modules) -> None:
        """Prepare a run, whose ``session`` will have the verdict. Raises SubmissionError."""
        scenario = replace(trial.scenario, loads=())
        super().__init__(scenario, trial.seed, kind=KINDS[scenario.kind])
        for node in self.nodes.values():
            node.script_divisor = _SCRIPT_DIVISOR
            node.on_endless_script = lambda text: self.session.end(Finding("scripts end", text))
            # The lab's data checks assume that every key belongs to the lab's own clients.
            node.on_stream_change = node.on_copy = node.on_ready = node.on_end = None
            node.on_batch = node.on_request = None
        self.session = Session(trial, modules, self.world, self.network, self._on_end)
        self.client_history = self.outcome.client_history = self.session.client_history

    def _on_end(self) -> None:
        if finding := self.session.finding:
            super().report(Violation(finding.rule, printable(finding.text), self.world.now_us))
        self.world.stop()

    def report(self, violation: Violation) -> None:
        """Ignore the checks of the servers: a client can cause what looks like a server bug."""

    def schedule_comparisons(self) -> None:
        """Skip the comparisons of the servers' streams and data."""

    def collect_results(self) -> None:
        """Skip the last checks, and count no writes of the lab's own clients."""
        self.outcome.counters["acked"] = 0
        self.outcome.trace_hash = self.trace.digest()

    def host_names(self) -> list[str]:
        """Return the names of all hosts, with those of the student's clients."""
        clients = [load.name for load in self.session.trial.scenario.loads]
        return clients + super().host_names()


def simulate(trial: Trial, modules: Modules) -> Session:
    """Run a trial, and return its finished session. Raises SubmissionError."""
    run = ClientRun(trial, modules)
    run.start()
    run.advance(trial.scenario.end_us)
    return run.session


class FaultSearch:
    """The runs of one submission. A level and a seed determine a run and its targeted fault.

    The constructor and ``trial`` run the student's code, and raise SubmissionError.
    """

    def __init__(self, exercise: Client, modules: Modules) -> None:
        """Survey the commands that the submission sends."""
        self._exercise = exercise
        self._modules = modules
        calm = exercise.trial(replace(exercise.level[0], pauses=0), seed=1)
        sent = self._survey(calm, calm.scenario.end_us)
        self._shapes = list(dict.fromkeys(shape for _, shape in sent))

    def _survey(self, trial: Trial, until_us: int) -> list[tuple[int, Shape]]:
        """Run a trial without its faults. Return the time and the shape of each round trip."""
        run = ClientRun(trial.with_faults(()), self._modules)
        run.start()
        run.advance(until_us)
        return run.session.sent

    def seeds(self, level: Level, first_seed: int) -> list[int]:
        """Return a seed for each run that a level needs.

        The runs without a targeted fault come first, since their failures are the easiest to read.
        """
        count = len(self._targeted_faults(level))
        return sorted(range(first_seed, first_seed + count), key=lambda seed: seed % count)

    def _targeted_faults(self, level: Level) -> list[TargetedFault | None]:
        """Return the targeted fault, or None, of each run. A seed indexes this list cyclically."""
        faults = self._exercise.trial(level, 1).faults
        can_last = any(steps[0].time_us < steps[-1].time_us for steps in faults)
        targeted: list[TargetedFault | None] = [None] * level.runs
        targeted += faults_targeting(level.targeted_faults, self._shapes, can_last=can_last)
        return targeted

    def trial(self, level: Level, seed: int) -> Trial:
        """Return the run of a level that has this seed."""
        faults = self._targeted_faults(level)
        number = seed % len(faults)
        trial = self._exercise.trial(level.with_variant(number), seed)
        fault = faults[number]
        if fault is None:
            return trial
        if fault.kind is not FaultKind.FAULTS:
            return trial.with_faults(())._replace(targeted_fault=fault)
        # Up to its first fault, a run is the same as the run without faults.
        start_us = trial.faults[0][0].time_us
        sent = self._survey(trial, start_us + _POSTPONE_MAX_US)
        times = (
            time_us for time_us, shape in sent if time_us >= start_us and shape in fault.shapes
        )
        moved = trial.moved(next(times, start_us), fault.length_us)
        # The run counts as targeted, but no fault is injected inside the clients.
        return moved._replace(targeted_fault=fault._replace(shapes=frozenset()))


class _TrialShrinker(Shrinker):
    """Removes only whole faults and clients, so that the task stays solvable.

    A fault without its repair, or a group without a replica, would fail a correct client as well.
    """

    def __init__(self, failed: Session, modules: Modules) -> None:
        self.trial = failed.trial
        self._failed = failed
        self._modules = modules
        super().__init__(self.trial.scenario, self.trial.seed, self._run_trial, _SHRINK_RUNS_MAX)

    def _run_trial(self, scenario: Scenario) -> Outcome:
        session = self._failed
        if scenario != session.trial.scenario:
            session = simulate(self.trial._replace(scenario=scenario), self._modules)
        found = [Violation(session.finding.rule, "", 0)] if session.finding else []
        return Outcome(self.trial.seed, scenario, found)

    def shrink(self) -> Scenario:
        """Return the smallest scenario found that breaks the same rule."""
        trial = self.trial
        self.minimize(list(trial.faults), lambda faults: trial.with_faults(faults).scenario)
        self.drop_clients()
        return self.scenario


def explain(session: Session, modules: Modules) -> tuple[Session, Story]:
    """Repeat a run, shrunk if it has failed, and return its session and its story.

    Raises SubmissionError.
    """
    trial = session.trial
    if session.finding is not None and session.finding.calls:  # a total needs the whole run
        trial = trial._replace(scenario=_TrialShrinker(session, modules).shrink())
    run = ClientRun(trial, modules)
    story = record_run(run).story
    finding = run.session.finding
    verdict = printable(finding.text) if finding else f"Passed: {run.session.score}."
    story["scenario"] = render(trial.scenario)
    story["nodes"] += map(client_node, trial.scenario.loads)
    for call in run.session.application.calls:
        if call.has_returned and call.servers:
            state: State = {"server": call.servers[-1]}
            story["states"].append({"time": call.return_us, "node": call.client, "set": state})
    story["states"].sort(key=lambda change: change["time"])
    # The lab's own clients are absent, so the story has no figures for outages and losses.
    story["unmeasured"] = True
    story["summary"] = [*event_lines(story["events"]), note(verdict)]
    return run.session, story


def total(scores: Sequence[Score]) -> Score:
    """Return the score of several runs."""
    mean = sum(each.round_trips for each in scores) / len(scores)
    return Score(mean, max(each.outage_s for each in scores))


def mark_client(exercise: Client, text: str, sheet: Sheet) -> Iterator[None]:
    """Run each level up to its first failure, and then explain the first of these failures.

    It yields after each run and each level, so that the caller can show progress or give up.
    """
    first = exercise.trial(exercise.level[0], 1)
    load = partial(loaded, partial(sheet.load, text), first, addresses(first))
    totals: list[Score] = []  # of the levels that have passed
    failed: list[Session] = []
    with load() as modules:
        search = FaultSearch(exercise, modules)
        for level in exercise.graded_levels().values():
            scores = []
            for seed in search.seeds(level, exercise.first_seed(level, sheet.secret)):
                session = simulate(search.trial(level, seed), modules)
                if finding := session.finding:
                    failed.append(session)
                    sheet.add(finding.text, session.hint)
                    break
                if session.trial.targeted_fault is None:
                    scores.append(session.score)
                yield
            else:
                totals.append(total(scores))
                sheet.add(note=str(totals[-1]))
            yield
    if not failed:
        score = total(totals)
        sheet.result["score"] = {
            "round trips": round(score.round_trips, 2),
            "outage s": round(score.outage_s, 2),
        }
        scope = (
            f"Level {exercise.only_level}" if exercise.only_level else f"All {len(totals)} levels"
        )
        sheet.conclude(f"{scope}: {score}.")
    elif sheet.explains:
        # Loading anew gives the explanation limits of its own, so it cannot change a mark.
        with suppress(SubmissionError), load() as modules:
            session, story = explain(failed[0], modules)
            if finding := session.finding:  # else the code is not deterministic
                sheet.conclude(finding.text, session.hint)
                sheet.set_stories([story], session.trial.seed)
                sheet.set_lead_up(session.details(finding.calls))
