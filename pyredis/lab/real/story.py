"""The story of a scenario that runs on real processes: ``lab run --real --html``.

The story uses the scenario's clock, which stops while a server starts (``real/world.py``). Whatever
the nodes decide during such a stop has the time at which the clock stopped.
"""

from __future__ import annotations

import bisect
from collections.abc import Iterator

from pyredis.lab.real.hub import Report
from pyredis.lab.real.recorder import LiveRecorder
from pyredis.lab.real.run import RealRun, Setup
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.story.recorder import Recording, finished_story
from pyredis.lab.world.trace import Trace


def record_real(scenario: Scenario, seed: int, setup: Setup, trace: Trace) -> Recording:
    """Run a scenario as ``run_real`` does, with a probe in each server, and record its story.

    All servers run pyredis, whatever ``setup.programs`` says.
    """
    run = RealRun(scenario, seed, setup, trace)
    marks = [(0, 0)]  # simultaneous readings of the hub's and the scenario's clock

    def mark(time_us: int) -> None:
        marks.append((run.hub.now_us, max(time_us, marks[-1][1])))

    trace.observers.append(lambda record: mark(record[0]))
    outcome = run.run(has_probes=True)
    mark(0)  # so that the last reports have a mark after them, too
    reports = [*_in_scenario_time(run.hub.take(is_final=True)[0], marks)]
    for client in run.clients:
        for each in client.acknowledged.values():
            reports.append(Report(each.time_us, "state", client.name, {"server": each.node}))
    recorder = LiveRecorder("", scenario.kind, ())
    recorder.advance(sorted(reports, key=lambda each: each.time_us), marks[-1][1])
    for violation in outcome.violations:
        recorder.add_violation(violation.kind, violation.text)
    return Recording(outcome, finished_story(recorder.story(), outcome, run.clients))


def _in_scenario_time(reports: list[Report], marks: list[tuple[int, int]]) -> Iterator[Report]:
    """Yield the hub's reports up to the last mark, with the times of the scenario."""
    for report in reports:
        at = bisect.bisect(marks, report.time_us, key=lambda mark: mark[0])
        if at == len(marks):
            return
        (hub_us, own_us), (_, next_us) = marks[max(0, at - 1)], marks[at]
        time_us, data = min(own_us + report.time_us - hub_us, next_us), report.data
        if report.kind == "state" and (timer := data.get("deadline")):
            shift_us = time_us - report.time_us
            data["deadline"] = timer | {key: timer[key] + shift_us for key in ("since", "at")}
        yield report._replace(time_us=time_us)
