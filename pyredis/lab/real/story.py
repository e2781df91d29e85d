"""The story of a scenario that runs on real processes: ``lab run --real --html``.

The story uses the scenario's clock, which stops while a server starts (``real/world.py``). Whatever
the nodes decide during such a stop has the time at which the clock stopped.
"""

from __future__ import annotations

import bisect
import dataclasses
import re
from collections.abc import Iterator
from contextlib import closing

from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.real.addresses import PORT
from pyredis.lab.real.hub import Directory, Hub, Report, probed
from pyredis.lab.real.recorder import LiveRecorder
from pyredis.lab.real.run import RealRun, Setup, run_real
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.story.recorder import Recording, finished_story
from pyredis.lab.story.views import network_state
from pyredis.lab.world.trace import Record, Trace


def record_real(scenario: Scenario, seed: int, setup: Setup, trace: Trace) -> Recording:
    """Run a scenario as ``run_real`` does, with a probe in each server, and record its story.

    All servers run pyredis, whatever ``setup.programs`` says.
    """
    with closing(Hub(Directory(), reports_exits=True)) as hub:
        observer = _Observer(hub)
        trace.observers.append(observer.on_record)
        setup = dataclasses.replace(
            setup,
            programs={name: probed(name, is_sentinel=False) for name in scenario.servers},
            environment=hub.environment,
            on_start=observer.on_start,
        )
        outcome = run_real(scenario, seed, setup, trace)
        return observer.recording(outcome)


class _Observer:
    """Passes the steps of a run to the hub, and relates the hub's clock to the scenario's."""

    _run: RealRun

    def __init__(self, hub: Hub) -> None:
        self._hub = hub
        self._marks = [(0, 0)]  # simultaneous readings of the hub's and the scenario's clock

    def on_start(self, run: RealRun) -> None:
        self._run = run
        for name in run.scenario.servers:
            self._hub.names.addresses[f"{run.network.host(name).address}:{PORT}"] = name

    def on_record(self, record: Record) -> None:
        time_us, kind, *fields = record
        hub, run = self._hub, self._run
        self._marks.append((hub.now_us, max(time_us, self._marks[-1][1])))
        if kind != "fault":
            return
        verb, *words = re.split(r"[\s,{}/:]+", fields[0])
        hosts = (*run.scenario.servers, *(each.name for each in run.clients))
        nodes = [verb] if verb in hosts else [each for each in words if each in hosts]
        hub.report("fault", action=fields[0], nodes=nodes)
        if verb in ("pause", "resume"):
            hub.report("status", nodes[0], change=verb)
        # The step is carried out after its record.
        run.network.loop.call_soon(lambda: hub.report("state", **network_state(run.network.routes)))

    def recording(self, outcome: Outcome) -> Recording:
        run = self._run
        recorder = LiveRecorder("", outcome.scenario.kind, ())
        reports = sorted(
            [*self._server_reports(), *self._client_reports()], key=lambda r: r.time_us
        )
        recorder.advance(reports, self._marks[-1][1])
        for violation in outcome.violations:
            recorder.add_violation(violation.kind, violation.text)
        story = finished_story(recorder.story(), outcome, run.clients)
        return Recording(outcome, story)

    def _server_reports(self) -> Iterator[Report]:
        """Yield the hub's reports up to the end of the run, with the times of the scenario."""
        marks = self._marks
        for report in self._hub.take(is_final=True)[0]:
            at = bisect.bisect(marks, report.time_us, key=lambda mark: mark[0])
            if at == len(marks):
                return  # the servers are killed at the end
            (hub_us, own_us), (_, next_us) = marks[max(0, at - 1)], marks[at]
            time_us, data = min(own_us + report.time_us - hub_us, next_us), report.data
            if report.kind == "state" and (timer := data.get("deadline")):
                shift_us = time_us - report.time_us
                data["deadline"] = timer | {key: timer[key] + shift_us for key in ("since", "at")}
            yield report._replace(time_us=time_us)

    def _client_reports(self) -> Iterator[Report]:
        for client in self._run.clients:
            for mark in client.acknowledged.values():
                yield Report(mark.time_us, "state", client.name, {"server": mark.node})
