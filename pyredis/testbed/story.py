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
from typing import NamedTuple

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


class _Mark(NamedTuple):
    """Simultaneous readings of the hub's clock and the scenario's."""

    hub_us: int
    scenario_us: int


def record_real(scenario: Scenario, seed: int, setup: Setup, trace: Trace) -> Recording:
    """Run a scenario as ``run_real`` does, and record its story."""
    run = RealRun(scenario, seed, setup, trace)
    marks = [_Mark(0, 0)]

    def mark(time_us: int) -> None:
        marks.append(_Mark(run.hub.now_us, max(time_us, marks[-1].scenario_us)))

    readers = {name: LogReader(run.hub.names) for name in setup.programs}

    def observe(record: Record) -> None:
        time_us, *fields = record
        match fields:
            case ["refused", client, server, error]:
                run.hub.report("refusal", client, server=server, error=error)
            case ["log", server, line] if server in readers:
                for kind, data in readers[server].reports(line):
                    run.hub.report(kind, server, **data)
        mark(time_us)

    trace.observers.append(observe)
    outcome = run.run(has_probes=True)
    mark(0)  # so that the last reports have a mark after them, too
    hub_reports, _ = run.hub.take(is_final=True)
    reports = list(_in_scenario_time(hub_reports, marks))
    for client in run.clients:
        for each in client.served:
            reports.append(Report(each.time_us, "state", client.name, {"server": each.node}))
    recorder = LiveRecorder("", scenario.kind, ())
    recorder.advance(sorted(reports, key=lambda each: each.time_us), marks[-1].scenario_us)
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


def _in_scenario_time(reports: list[Report], marks: list[_Mark]) -> Iterator[Report]:
    """Yield the hub's reports up to the last mark, with the times of the scenario."""
    for report in reports:
        at = bisect.bisect(marks, report.time_us, key=lambda mark: mark.hub_us)
        if at == len(marks):
            return
        before = marks[max(0, at - 1)]
        elapsed_us = report.time_us - before.hub_us
        time_us = min(before.scenario_us + elapsed_us, marks[at].scenario_us)
        data = report.data
        if report.kind == "state" and (timer := data.get("deadline")):
            shift_us = time_us - report.time_us
            data["deadline"] = timer | {key: timer[key] + shift_us for key in ("since", "at")}
        yield report._replace(time_us=time_us)
