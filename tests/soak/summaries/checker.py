"""The check of a whole summary: its events, outages, reasons, losses and causes."""

import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cached_property
from typing import NamedTuple

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import KINDS, Runner
from pyredis.lab.story.counterfactual import Inquiry, finish
from pyredis.lab.story.explanation import explain
from pyredis.lab.story.recorder import record
from pyredis.lab.story.summary import summary_text
from tests.soak.summaries.events import (
    DURATION,
    TIME,
    check_event,
    is_rounded,
    microseconds,
    times_of,
)
from tests.soak.summaries.evidence import Evidence

_SHORTEST_US = 200_000  # of an outage in a summary
_SAMPLING_US = 110_000  # a story may notice a change of a reason this much later
_WINDOW_US = 2_000_000  # around an outage, in which it must be gone without its cause
_PHASE_ENDS = {
    "detect": r"SDOWN|PFAIL|had not heard its leader",
    "agree": r"ODOWN|\(FAIL|became a candidate",
    "elect": r"became the leader|won the election",
    "promote": r"confirmed the promotion",
}
# Words of a reason, and the code that the node's rules must have returned all that time
_CODES = {
    "was down": "DOWN",
    "was paused": "PAUSED",
    "was loading its files": "LOADS_FILES",
    "(startup guard)": "GUARDED",
    "was in TILT": "NO_TILT",
    "did not see the primary as down": "SDOWN",
    "did not mark it ODOWN": "QUORUM",
    "twice failover-timeout": "TURN",
    "waited to start": "NO_DELAY",
    "had not won": "VOTES",
    "had not selected": "SELECTION",
    "to report that it is a primary": "PROMOTION",
    "to follow the new primary": "RECONFIGURATION",
    "was a primary": "NOT_A_REPLICA",
    "was loading": "LOADING",
    "had a primary without slots": "PRIMARY_WITHOUT_SLOTS",
    "did not see its primary flagged": "PRIMARY_NOT_FAILED",
    "cluster-replica-no-failover": "NO_FAILOVER",
    "too old": "DATA_TOO_OLD",
    "too late for its manual": "PAUSE_ENDING",
    "its turn": "DELAY",
    "that would vote for it": "PRE_VOTES",
    "no majority": "NO_MAJORITY",
    "had no owner": "UNASSIGNED_SLOTS",
    "with slots was flagged": "FAILED_OWNER",
    "could not write its log": "DISK",
    "missing or outdated files": "FILES",
    "its timer had not run out": "TIMER",
    "had not committed an entry": "OPENING_ENTRY",
    "refused clients": "REFUSES",
}


class Case(NamedTuple):
    """A run whose summary is to be checked."""

    name: str
    text: str
    seed: int
    without: tuple[str, ...] = ()


class Told(NamedTuple):
    """What the lab prints about a run."""

    summary: list[str]
    moments: dict[int, list[str]]  # the lines of ``explain --at``, by time


def tell(case: Case) -> Told:
    """Run a case as ``lab run`` does, and explain some of its moments."""
    scenario = parse_scenario(case.text)
    runner = Runner(KINDS[scenario.kind], case.without)
    _, story = recording = record(scenario, case.seed, runner)
    finish(Inquiry(recording, runner).of_harm())
    times = [story["end"] * tenth // 10 for tenth in range(3, 10)]
    return Told(summary_text(story), {each: [*explain(story, each)] for each in times})


def problems(case: Case, told: Told) -> Iterator[str]:
    """Yield a sentence for each line that is false, or of no known form."""
    yield from SummaryChecker(case).check(told.summary)
    for time_us, lines in told.moments.items():
        for line in lines:
            # A running timer and a lease are facts of the moment.
            cited = re.findall(rf"(?<!would expire at )(?<!holds it until )\b{TIME}", line)
            if any(microseconds(each) > time_us + 500 for each in cited):
                yield f"the moment {time_us / 1e6} s cites the future: {line.strip()}"


class SummaryChecker:
    """The reader of the summaries of one case."""

    def __init__(self, case: Case) -> None:
        self._case, self._scenario = case, parse_scenario(case.text)
        self._runner = Runner(KINDS[self._scenario.kind], case.without)
        self._evidence = Evidence(self._scenario, case.seed, self._runner)
        self._forms: dict[str, Callable[..., Iterator[str]]] = {
            rf" *{TIME}  (.+)": self._event,
            rf"Outage: (\w+) had no service for {DURATION} from {TIME}(?:, because of (.+?))?"
            rf"(?:, and still had none at {TIME})?"
            rf"(?:; also (\d+) shorter outage(?: of|s, together) {DURATION})?": self._outage,
            rf" *{DURATION}  (\w+)(?:: until (.+))?": self._phase,
            rf" *for {DURATION} from {TIME}, (\w+) (.+)": self._reason,
            r" *the rest  (.+)": self._minor_phases,
            r"Outage: shorter ones also for (.+)": self._other_outages,
            rf"Outage: none(?: of 200 ms or more; the longest was {DURATION})?"
            rf"(?:; the load ended at {TIME}, before '(.+)')?": self._no_outage,
            r"Lost: (\w+) of (\d+) acknowledged writes?(?: so far)?"
            r"(?:; the commands of a mix .*)?": self._lost,
            r"The outcome is open: (.+) are primaries of the same data, .*": self._open,
            r"Lost: nothing to count, .*": lambda: self._lost("none", "0"),
            rf" *(\d+)  of (\w+), acknowledged by (\w+) (?:at|from) {TIME}(?: to {TIME})?"
            r"(?:, and copied to ([^;]+))?(?:; lost because of (.+))?": self._loss,
            r"Unavailable: (\d+) writes? of (\w+), held only by (.+)": self._unavailable,
            r"Cache of (\w+): hits (\d+), misses (\d+), .*": self._cache,
            r"  (\w+): (.+)  \((\d+\.\d+) to .*": self._culprit,
            r"No load ran, .*": lambda: self._require(not self._scenario.loads, "a load ran"),
            r"  no fault, and no change of role": self._no_fault,
            # tests/lab/history/ compares the verdicts on histories with trying all orders.
            r"What happened|History: .*| *(\.\.\.  and )?\d+ +more, which .*": lambda *_: iter(()),
        }

    def check(self, summary: list[str]) -> Iterator[str]:
        """Yield the problems of a summary."""
        self._event_us = self._listed = self._claimed = self._unserved = 0
        self._client, self._span, self._phase_span = "", (0, 0), (0, 0)
        self._left_us = self._rounding_us = 0  # of the last outage: not in any phase so far
        for line in summary:
            first_line = line.partition("\n")[0]  # a reply to WHY has more
            if not first_line.startswith(" "):
                yield from self._end_of_outage()
            for pattern, check in self._forms.items():
                if found := re.fullmatch(pattern, first_line):
                    yield from (f"{each}: {first_line.strip()}" for each in check(*found.groups()))
                    break
            else:
                yield f"a sentence of no known form: {first_line.strip()}"
        if self._claimed != self._listed and not any("  more, which" in each for each in summary):
            yield f"{self._claimed} writes are lost, but {self._listed} are listed"
        if self._claimed + self._unserved < len(self._on_no_primary):
            yield f"no primary has {len(self._on_no_primary)} writes, but fewer are reported"

    def _require(self, holds: object, problem: str) -> Iterator[str]:
        if not holds:
            yield problem

    def _event(self, when: str, text: str) -> Iterator[str]:
        yield from self._require(microseconds(when) >= self._event_us, "it is out of order")
        self._event_us = microseconds(when)
        yield from check_event(self._evidence, when, text)

    def _no_fault(self) -> Iterator[str]:
        has_fault = any(each[1] == "fault" for each in self._evidence.records)
        yield from self._require(not has_fault, "there was a fault")

    # Outages

    def _outages(self, client: str) -> list[tuple[int, int]]:
        gaps = self._evidence.gaps(client)
        return sorted((g for g in gaps if g[1] - g[0] >= _SHORTEST_US), key=lambda g: g[0] - g[1])

    def _outage(self, client: str, length: str, start: str, *rest: str | None) -> Iterator[str]:
        causes, unended, count, total = rest
        (from_us, until_us), *others = self._outages(client) or [(0, 0)]
        self._client, self._span = client, (from_us, until_us)
        self._phase_span, self._left_us = self._span, until_us - from_us
        self._rounding_us = 0
        is_right = is_rounded(start, from_us) and is_rounded(length, until_us - from_us)
        yield from self._require(is_right, f"the longest was from {from_us} to {until_us} us")
        is_served = any(each.time_us == until_us for each in self._evidence.services[client])
        is_right = not is_served and is_rounded(unended, until_us) if unended else is_served
        yield from self._require(is_right, "it did not end in that way")
        total_us = sum(end_us - start_us for start_us, end_us in others)
        is_right = int(count or 0) == len(others) and is_rounded(total or "0 ms", total_us)
        yield from self._require(is_right, f"there were {len(others)} others of {total_us} us")
        earlier = [(end_us + from_us) // 2 for _, end_us in others if end_us <= from_us]
        first_us, last_us = max([from_us - _WINDOW_US, *earlier]), until_us + _WINDOW_US
        for name, other in self._without(causes, until_us):
            overlaps = (min(b, last_us) - max(a, first_us) for a, b in other.gaps(client))
            left_us = sum(each for each in overlaps if each > 0)
            is_gone = 2 * left_us < until_us - from_us
            yield from self._require(is_gone, f"{left_us} us remain without {name}")

    def _without(self, causes: str | None, until_us: int) -> Iterator[tuple[str, Evidence]]:
        """Yield each step that is called a cause, and a run without it and without later steps."""
        steps = self._evidence.outcome.scenario.steps
        # A step that names "primary" is printed with the node that this was.
        taken = [each for each in self._evidence.records if each[1] == "fault"]
        for action, when in re.findall(
            rf"'(.+?)'(?: at {TIME})?(?=,| and| together|$)", causes or ""
        ):
            times = [
                t
                for t, _, text in taken
                if text == action and is_rounded(when or "0", t * bool(when))
            ]
            named = [each for each in steps if each.time_us in times]
            named = [each for each in named if str(each.action) == action] or [
                each for each in named if each.action.spec.verb == action.partition(" ")[0]
            ]
            kept = tuple(each for each in steps if each not in named and each.time_us < until_us)
            scenario = replace(self._scenario, steps=kept, faults=(), expectations=())
            end_us = min(until_us + _WINDOW_US, self._evidence.end_us)
            yield action, Evidence(replace(scenario, end_us=end_us), self._case.seed, self._runner)

    def _phase(self, length: str, name: str, ending: str | None) -> Iterator[str]:
        (from_us, until_us), earliest_us = self._span, self._span[1] - self._left_us
        ends = [until_us]
        if name in _PHASE_ENDS:
            yield from self._require(re.search(_PHASE_ENDS[name], ending or ""), "a wrong name")
            ends = times_of(self._evidence, ending or "")
        elif ending:
            last = (
                each for each in self._evidence.services[self._client] if each.time_us == until_us
            )
            is_right = any(ending == f"{each.node} served {self._client}" for each in last)
            yield from self._require(is_right, "another server ended the outage")
        # Before it may lie the short phases that the summary lists last.
        earliest_us += microseconds(length) - self._rounding_us - self._digit_us(length)
        end_us = next((each for each in ends if earliest_us <= each <= until_us), None)
        yield from self._require(end_us, "its end is not in the outage, or out of order")
        start_us = (end_us or 0) - microseconds(length) - self._digit_us(length)
        self._phase_span = max(from_us, start_us), end_us or 0
        self._count_phase(length)

    def _digit_us(self, length: str) -> int:
        return 500 if length.endswith("ms") else 50_000

    def _count_phase(self, length: str) -> None:
        self._left_us -= microseconds(length)
        self._rounding_us += self._digit_us(length)

    def _minor_phases(self, text: str) -> Iterator[str]:
        for length in re.findall(DURATION, text):
            self._count_phase(length)
        return iter(())

    def _end_of_outage(self) -> Iterator[str]:
        if self._rounding_us and abs(self._left_us) > self._rounding_us:
            yield f"the phases of the outage of {self._client} are off by {self._left_us} us"
        self._rounding_us = 0

    def _reason(self, length: str, start: str, node: str, text: str) -> Iterator[str]:
        code = next((code for words, code in _CODES.items() if words in text), None)
        from_us = microseconds(start) + 500
        until_us = from_us + microseconds(length) - self._digit_us(length) - 1000
        first_us, last_us = self._phase_span
        yield from self._require(first_us <= from_us and until_us <= last_us, "not in its phase")
        changes = self._evidence.codes[node]
        before = [codes for time_us, codes in changes if time_us <= from_us][-1:]
        during = [codes for t, codes in changes if from_us < t < until_us - _SAMPLING_US]
        is_right = before and all(code in codes for codes in before + during)
        yield from self._require(is_right, "the node had another reason for some of that time")

    def _other_outages(self, clients: str) -> Iterator[str]:
        names = re.split(", | and ", clients)
        yield from self._require(all(map(self._outages, names)), "one of them had none")

    def _no_outage(self, longest: str | None, ended: str | None, step: str | None) -> Iterator[str]:
        gaps = [gap for client in self._evidence.run.clients for gap in self._evidence.gaps(client)]
        longest_us = max((end_us - start_us for start_us, end_us in gaps), default=0)
        is_right = longest_us < _SHORTEST_US and is_rounded(longest or "0 ms", longest_us)
        yield from self._require(is_right, f"the longest was {longest_us} us")
        if ended and step:
            end_us = max(each.end_us for each in self._scenario.loads)
            is_later = any(each >= end_us for each in times_of(self._evidence, step))
            yield from self._require(is_rounded(ended, end_us) and is_later, "not in that order")

    # Writes

    @cached_property
    def _writes(self) -> set[tuple[str, int]]:
        services = self._evidence.services.items()
        return {(name, s.write) for name, own in services for s in own if s.write is not None}

    @cached_property
    def _holders(self) -> dict[tuple[str, int], set[str]]:
        """By write: the servers that have it at the end, in memory or after a start."""
        evidence, run = self._evidence, self._evidence.run
        self._primaries = set(evidence.primaries())
        evidence.restart_stopped_servers()
        held = {(n, c): evidence.memory(n, c) for n in run.nodes for c in run.clients}
        return {(c, k): {n for n in run.nodes if k in held[n, c]} for c, k in self._writes}

    @cached_property
    def _on_no_primary(self) -> set[tuple[str, int]]:
        return {write for write, nodes in self._holders.items() if not nodes & self._primaries}

    def _lost(self, lost: str, acknowledged: str) -> Iterator[str]:
        self._claimed = 0 if lost == "none" else int(lost)
        count = len(self._writes)
        yield from self._require(int(acknowledged) == count, f"{count} were acknowledged")
        nowhere = sum(not nodes for nodes in self._holders.values())
        yield from self._require(self._claimed >= nowhere, f"no server or disk has {nowhere}")
        recording = [each.name for each in self._scenario.loads if each.calls or each.lock_us]
        operations = self._evidence.outcome.client_history.operations
        done = sum(each.status == "ok" and each.f != "read" for each in operations)
        counted = sum(client in recording for client, _ in self._writes)
        yield from self._require(done == counted, f"the history has {done} writes, not {counted}")

    def _open(self, names: str) -> Iterator[str]:
        primaries = self._primaries  # The line on the losses has determined them.
        is_right = set(re.split(", | and ", names)) <= set(primaries)
        yield from self._require(is_right, f"the primaries are {primaries}")

    def _loss(self, count: str, client: str, node: str, first: str, *rest: str) -> Iterator[str]:
        last, copies, causes = rest
        self._listed += int(count)
        evidence = self._evidence
        span = range(microseconds(first) - 500, microseconds(last or first) + 501)
        acks = [s for s in evidence.services[client] if s.write is not None and s.time_us in span]
        is_right = len(acks) == int(count) and {each.node for each in acks} == {node}
        is_right = is_right and is_rounded(first, acks[0].time_us)
        is_right = is_right and is_rounded(last or first, acks[-1].time_us)
        yield from self._require(is_right, "other writes were acknowledged in that time")
        # Only of a Raft group does the summary not say where the copies were.
        yield from self._require(copies or self._scenario.is_raft, "the copies are not named")
        named = {node, *re.split(", | and ", copies)} - {"no other server"} if copies else None
        for number in (each.write or 0 for each in acks):
            had = {name for name in evidence.run.nodes if number in evidence.ever[name, client]}
            holders = self._holders[client, number]
            if named not in (None, had) or (holders and self._primaries <= holders):
                yield f"write {number} was on {sorted(had)}, and is on {sorted(holders)}"
                break
        for name, other in self._without(causes, evidence.end_us + 1):
            lost = {n for each in other.outcome.lost if each.client == client for n in each.numbers}
            left = sum(s.write in lost and s.time_us in span for s in other.services[client])
            yield from self._require(2 * left < int(count), f"{left} are lost without {name}")

    def _unavailable(self, count: str, client: str, where: str) -> Iterator[str]:
        self._unserved += int(count)
        named = set(re.findall(r"(\w+) \(", where))
        there = sum(each == client and nodes == named for (each, _), nodes in self._holders.items())
        yield from self._require(there >= int(count), f"only {there} are on just these servers")

    def _cache(self, client: str, hits: str, misses: str) -> Iterator[str]:
        errors = sum(self._evidence.run.clients[client].connection.errors.values())
        unexplained = int(hits) + int(misses) - len(self._evidence.services[client])
        yield from self._require(0 <= unexplained <= errors, "it had another number of replies")

    def _culprit(self, client: str, label: str, called: str) -> Iterator[str]:
        own = (
            op for op in self._evidence.outcome.client_history.operations if op.process == client
        )
        is_right = any(op.label == label and is_rounded(called, op.call_us or 0) for op in own)
        yield from self._require(is_right, "the history has no such operation")
