"""The story of a scenario that runs on real processes: ``lab run --real``.

A pyredis server reports its decisions through a probe. Those of any other program are read from its
log (``logs.py``). Outages and losses come from the clients. No run can be repeated, so the story
names no cause.

The story uses the scenario's clock, which stops while a server starts (``testbed/world.py``).
Whatever the nodes decide during such a stop has the time at which the clock stopped.
"""

import bisect
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pyredis.lab.scenario.model import Scenario
from pyredis.lab.story.format import Outage
from pyredis.lab.story.phases import SHORTEST_US
from pyredis.lab.story.recorder import Recording, finished_story
from pyredis.lab.story.summary import summarize
from pyredis.lab.wording import duration
from pyredis.lab.world.trace import Record, Trace
from pyredis.testbed.expectations import ClockStop
from pyredis.testbed.logs import LogReader
from pyredis.testbed.probes.hub import Hub, Report
from pyredis.testbed.recorder import LiveRecorder
from pyredis.testbed.run import RealRun, Setup


class _Reading(NamedTuple):
    """Simultaneous times on the hub's clock and on the scenario's."""

    hub_us: int
    scenario_us: int


class _Observer:
    """Follows the trace of a run: it reports what no probe sees, and compares the two clocks."""

    def __init__(self, hub: Hub, unprobed: Iterable[str]) -> None:
        self.now_us = 0  # the latest time of the scenario
        self._hub = hub
        self._logs = {name: LogReader(hub.names) for name in unprobed}
        self._readings = [_Reading(0, 0)]

    def on_record(self, record: Record) -> None:
        """Handle a record of the trace."""
        time_us, *fields = record
        match fields:
            case ["refused", client, server, error]:
                self._hub.report("refusal", client, server=server, error=error)
            case ["log", server, line] if server in self._logs:
                for kind, data in self._logs[server].reports(line):
                    self._hub.report(kind, server, **data)
        self.now_us = max(self.now_us, time_us)
        self._read_clocks()

    def take_reports(self) -> Iterator[Report]:
        """Yield the hub's reports after the run, with the times of the scenario."""
        self._read_clocks()  # so that the last reports have a reading after them, too
        reports, _ = self._hub.take(is_final=True)
        for report in reports:
            if report.time_us < self._readings[-1].hub_us:
                yield _moved(report, self._scenario_time(report.time_us))

    def _read_clocks(self) -> None:
        self._readings.append(_Reading(self._hub.now_us, self.now_us))

    def _scenario_time(self, hub_us: int) -> int:
        """Convert a time. Between two readings, the scenario's clock first runs and then stands."""
        index = bisect.bisect(self._readings, hub_us, key=lambda reading: reading.hub_us)
        before = self._readings[max(0, index - 1)]
        after = self._readings[index]
        return min(before.scenario_us + hub_us - before.hub_us, after.scenario_us)


def _moved(report: Report, time_us: int) -> Report:
    """Return a report at another time. A timer in it moves by as much."""
    data = report.data
    if report.kind == "state" and (timer := data.get("deadline")):
        shift_us = time_us - report.time_us
        times = {"since": timer["since"] + shift_us, "at": timer["at"] + shift_us}
        data = data | {"deadline": timer | times}
    return report._replace(time_us=time_us, data=data)


def record_real(scenario: Scenario, seed: int, setup: Setup, trace: Trace) -> Recording:
    """Run a scenario as ``run_real`` does, and record its story."""
    run = RealRun(scenario, seed, setup, trace)
    observer = _Observer(run.hub, unprobed=setup.programs)
    trace.observers.append(observer.on_record)
    outcome = run.run(has_probes=True)

    reports = list(observer.take_reports())
    for client in run.clients:
        for each in client.served:
            reports.append(Report(each.time_us, "state", client.name, {"server": each.node}))
    recorder = LiveRecorder("", scenario.kind, ())
    recorder.advance(sorted(reports, key=lambda each: each.time_us), observer.now_us)
    for violation in outcome.violations:
        recorder.add_violation(violation.kind, violation.text)

    story = finished_story(recorder.story(), outcome, run.clients)
    for outage in story["outages"]:
        _note_stops(outage, run.expectations.stops)
    if run.has_unchecked_writes and not outcome.lost:
        story["totals"]["losses_known"] = False
    story["summary"] = summarize(story)
    return Recording(outcome, story)


def _note_stops(outage: Outage, stops: Iterable[ClockStop]) -> None:
    """Add a note to an outage that stops of the clock have shortened."""
    within = [stop for stop in stops if outage["from"] <= stop.time_us <= outage["until"]]
    stopped_us = sum(stop.length_us for stop in within)
    if stopped_us >= SHORTEST_US:
        outage["note"] = (
            f"this leaves out up to {duration(stopped_us)}, "
            "in which the clock was stopped for a late expectation"
        )
