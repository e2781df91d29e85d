"""The story of a scenario that runs on real processes: ``lab run --real``.

A pyredis server reports its decisions through a probe. Those of any other program are read from its
log (``logs.py``). Outages and losses come from the clients. No run can be repeated, so the story
names no cause.

The story uses the scenario's clock, which stops while a server starts (``testbed/world.py``).
Whatever the nodes decide during such a stop has the time at which the clock stopped.
"""

from __future__ import annotations

import bisect
from collections.abc import Iterator

from pyredis.lab.scenario.model import Scenario
from pyredis.lab.story.phases import SHORTEST_US
from pyredis.lab.story.recorder import Recording, finished_story
from pyredis.lab.story.summary import summarize
from pyredis.lab.wording import duration
from pyredis.lab.world.trace import Record, Trace
from pyredis.testbed.hub import Report
from pyredis.testbed.logs import LogReader
from pyredis.testbed.recorder import LiveRecorder
from pyredis.testbed.run import NO_PRIMARY, RealRun, Setup


def record_real(scenario: Scenario, seed: int, setup: Setup, trace: Trace) -> Recording:
    """Run a scenario as ``run_real`` does, and record its story."""
    run = RealRun(scenario, seed, setup, trace)
    marks = [(0, 0)]  # simultaneous readings of the hub's and the scenario's clock

    def mark(time_us: int) -> None:
        marks.append((run.hub.now_us, max(time_us, marks[-1][1])))

    readers = {name: LogReader(run.hub.names) for name in setup.programs}

    def observe(record: Record) -> None:
        time_us, kind, *fields = record
        if kind == "refused":
            run.hub.report("refusal", fields[0], server=fields[1], error=fields[2])
        elif kind == "log" and fields[0] in readers:
            for what, data in readers[fields[0]].reports(fields[1]):
                run.hub.report(what, fields[0], **data)
        mark(time_us)

    trace.observers.append(observe)
    outcome = run.run(has_probes=True)
    mark(0)  # so that the last reports have a mark after them, too
    reports = [*_in_scenario_time(run.hub.take(is_final=True)[0], marks)]
    for client in run.clients:
        for each in client.served:
            reports.append(Report(each.time_us, "state", client.name, {"server": each.node}))
    recorder = LiveRecorder("", scenario.kind, ())
    recorder.advance(sorted(reports, key=lambda each: each.time_us), marks[-1][1])
    for violation in outcome.violations:
        recorder.add_violation(violation.kind, violation.text)
    story = finished_story(recorder.story(), outcome, run.clients)
    for outage in story["outages"]:
        stopped_us = sum(n for at, n in run.stops if outage["from"] <= at <= outage["until"])
        if stopped_us >= SHORTEST_US:
            outage["note"] = (
                f"this leaves out up to {duration(stopped_us)}, "
                "in which the clock was stopped for a late expectation"
            )
    if not outcome.lost and any(NO_PRIMARY.format(c.name) in outcome.remarks for c in run.clients):
        story["totals"]["losses_known"] = False
    story["summary"] = summarize(story)
    return Recording(outcome, story)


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
