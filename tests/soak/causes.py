"""Check the causes that stories name, in random scenarios with overlapping and harmless steps.

The check shares no code with the lab's own experiments. It deletes lines from the text of a
scenario, records a whole story again, and compares the two stories:

* No cause and no sentence about an outage or a loss names a harmless step.
* Without a named step, the outage, the loss or the decision is gone.
* If either of several steps is said to suffice, it is gone without all, and stays with any one.
* Every outage and every loss has been tested.
"""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from functools import cache, partial
from random import Random
from typing import Any

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner, reduced_gc
from pyredis.lab.story.counterfactual import add_causes
from pyredis.lab.story.recorder import record
from tests.lab.checks.stubs import MS

REPLICAS = "config {b,c}: replicaof {a}\nset repl-diskless-sync-delay 0\n"
GROUPS = {
    "replication": f"nodes a b c\n{REPLICAS}load w to primary",
    "sentinels": (
        f"nodes a b c\nsentinels s t u\n{REPLICAS}"
        "monitor g a quorum 2 down-after 300ms failover-timeout 2s\nload w to g"
    ),
    "cluster": "cluster {a,b} {c} {d}\nset repl-diskless-sync-delay 0\nset node-timeout 400ms\n"
    "load w to slot 0 by {a,b,c}",
}
KINDS = ("replication", "sentinels", "replication", "sentinels", "cluster")  # by seed
START_MS = {"replication": 500, "sentinels": 500, "cluster": 2300}
HARMLESS = (
    *("{0}: CONFIG GET maxmemory", "{0}: CLIENT LIST", "{0}: SET harmless 1", "{0}: PING"),
    *("delay w -> {0} 1ms", "delay {0} -> {1} 1ms", "clock {0} +1ms", "slow-disk {0} 1ms"),
)
OWN_VIEW = ("MarkedSdown", "MarkedPfail", "RoleChanged", "TiltEntered", "TiltExited")

Line = tuple[int, str]  # a time in milliseconds, and an action


def draw(seed: int) -> tuple[str, list[Line], list[Line]]:
    """Return the declarations of a scenario, its faults and repairs, and its harmless steps."""
    rng, kind = Random(seed), KINDS[seed % len(KINDS)]
    start_ms = START_MS[kind]
    head = f"{GROUPS[kind]} rate 20 from {start_ms - 200}ms mix none timeout 300ms\n"
    if kind != "cluster" and rng.random() < 0.3:
        head += "config *: min-replicas-to-write 1\n"
    others = {"replication": "bc", "sentinels": "bcst", "cluster": "bcd"}[kind]
    faults: list[Line] = []
    for node in ("a", *(rng.choice("a" + others) for _ in range(rng.randint(1, 2)))):
        fault, repair = rng.choice(
            [
                (f"kill {node}", f"start {node}"),
                (f"kill {node}", f"start {node}"),
                (f"pause {node}", f"resume {node}"),
                (f"partition {node}", "heal"),
                (f"partition {{{node},w}}", "heal"),
                (f"partition w from {node}", "heal"),
            ]
        )
        at_ms = start_ms + rng.randrange(600)
        faults.append((at_ms, fault))
        if rng.random() < 0.6:
            faults.append((at_ms + rng.randrange(500, 1200), repair))
    if kind == "replication" and rng.random() < 0.5:
        faults.append((start_ms + rng.randrange(600, 1200), "b: REPLICAOF NO ONE"))
    harmless = [
        (rng.choice(faults)[0] + rng.randrange(-200, 300), each.format(*rng.sample("abc", 2)))
        for each in rng.sample(HARMLESS, 2)
    ]
    return f"{head}end {start_ms + 2200}ms\n", faults, harmless


def has_outage(outage: Any, story: Any, is_strict: bool) -> bool:
    """Return whether a story has an outage at the start of this one, or else at any time in it."""
    until_us = outage["from"] + 200 * MS if is_strict else outage["until"]
    return any(
        each["from"] < until_us and each["until"] > outage["from"] for each in story["outages"]
    )


def has_loss(loss: Any, story: Any, is_strict: bool) -> bool:
    """Return whether a story loses more than a tenth of these writes, or else any write."""
    first_us, last_us = loss["writes"][0]["from"], loss["writes"][-1]["until"]
    shared_us = [
        min(last_us, each["until"]) - max(first_us, each["from"])
        for other in story["losses"]
        for each in other["writes"]
    ]
    count = sum(1 + each // (50 * MS) for each in shared_us if each >= 0)
    return count > loss["count"] / 10 if is_strict else bool(shared_us)


def has_decision(event: Any, original: Any, story: Any, is_strict: bool) -> bool:
    """Return whether a story has such a decision as often and at that time, or else at all."""

    def topic(each: Any) -> Any:
        numbers = each.get("numbers", {})
        node = each["node"] if each.get("rule") in OWN_VIEW else each.get("to")
        subject = numbers.get("member") or numbers.get("node_id")
        return each.get("rule") or each.get("name"), node, subject

    def times(told: Any) -> list[int]:
        return [each["time"] for each in told["events"] if topic(each) == topic(event)]

    if not is_strict:
        return bool(times(story))
    ours, theirs = (
        [each for each in times(told) if each < event["time"] + 500 * MS]
        for told in (original, story)
    )
    return len(theirs) >= len(ours) and theirs[-1] > event["time"] - 500 * MS


def effects(story: Any) -> Iterator[tuple[Any, Callable[[Any, bool], bool]]]:
    """Yield what can have a cause, each with a function that looks for it in another story."""
    yield from ((each, partial(has_outage, each)) for each in story["outages"])
    yield from ((each, partial(has_loss, each)) for each in story["losses"])
    for event in story["events"]:
        if "because" in event:
            yield event, partial(has_decision, event, story)


def check(seed: int, counts: Counter[str]) -> Iterator[str]:
    """Yield a sentence for each false statement in the story of a seed, and update ``counts``."""
    head, faults, harmless = draw(seed)
    lines = dict(enumerate([*faults, *harmless], head.count("\n") + 1))

    @cache
    def run(deleted: frozenset[int], extra_ms: int = 0) -> Any:
        kept = (f"at {at}ms {what}\n" for n, (at, what) in lines.items() if n not in deleted)
        start, _, end_ms = head.removesuffix("ms\n").rpartition(" ")
        text = f"{start} {int(end_ms) + extra_ms}ms\n{''.join(kept)}"
        return record(parse_scenario(text), seed)

    add_causes(run(frozenset()), Runner())
    story = run(frozenset()).story
    idle = {
        e["id"]: e
        for e in story["events"]
        if lines.get(e.get("line")) in harmless and "action" in e
    }
    for effect, is_in in effects(story):
        sentences = [effect["text"], *(each["text"] for each in effect.get("phases", ()))]
        if "because" not in effect:
            yield f"not tested: {effect['text']}"
            continue
        groups = effect["because"]["steps"]
        counts["effects"] += 1
        counts["without a cause"] += not groups
        counts["with several needed steps"] += len(groups) > 1
        for step in idle.values():
            is_quoted = any(f"'{step['action']}'" in each for each in sentences)
            if is_quoted or any(step["id"] in each for each in groups):
                yield f"harmless '{step['action']}' named for: {effect['text']}"
        # What comes after a decision is no cause of it, but could bring it about again.
        later = {n for n, (at, _) in lines.items() if at * MS > effect.get("time", 1 << 60)}
        for group in groups:
            deleted = frozenset(story["events"][each]["line"] for each in group)
            names = " and ".join(lines[each][1] for each in deleted)
            counts["causes"] += 1
            counts["with alternatives"] += len(group) > 1
            if all(is_in(run(each).story, True) for each in (deleted, deleted | later)):
                yield f"it stays without {names}: {effect['text']}"
            for line in deleted if len(group) > 1 else ():
                tries = ((deleted - {line}, 0), ((deleted | later) - {line}, 3000))
                if not any(is_in(run(*each).story, False) for each in tries):
                    yield f"{lines[line][1]} does not suffice: {effect['text']}"


def main() -> int:
    """Check a range of seeds, and return the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=1, help="the first seed (default: 1)")
    parser.add_argument("--count", type=int, default=200, help="how many (default: 200)")
    options = parser.parse_args()
    counts = Counter[str]()
    with reduced_gc():
        for seed in range(options.first, options.first + options.count):
            problems = [*check(seed, counts)]
            counts.update({"scenarios": 1, "failed": int(bool(problems))})
            for problem in problems:
                print(f"seed {seed}: {problem}", flush=True)
    print(", ".join(f"{name} {count}" for name, count in counts.items()))
    return 1 if counts["failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
