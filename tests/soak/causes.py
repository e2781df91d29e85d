"""Check the causes that stories name, in random scenarios with overlapping and harmless steps.

The check shares no code with the lab's own experiments. It deletes lines from the text of a
scenario, records a whole story again, and compares the two stories:

* No cause is a harmless step.
* Without a named step, the outage or the loss is less than half as large, or the decision is gone.
"""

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


def has_outage(outage: Any, story: Any) -> bool:
    """Return whether a story has no service for at least half of the time of this outage."""
    shared_us = (
        min(outage["until"], each["until"]) - max(outage["from"], each["from"])
        for each in story["outages"]
    )
    return bool(2 * sum(max(0, each) for each in shared_us) >= outage["until"] - outage["from"])


def has_loss(loss: Any, story: Any) -> bool:
    """Return whether a story loses at least half of these writes."""
    shared_us = (
        min(loss["until"], each["until"]) - max(loss["from"], each["from"])
        for each in story["losses"]
    )
    return bool(2 * sum(1 + each // (50 * MS) for each in shared_us if each >= 0) >= loss["count"])


def has_decision(event: Any, original: Any, story: Any) -> bool:
    """Return whether a story has such a decision as often, and at that time."""

    def topic(each: Any) -> Any:
        numbers = each.get("numbers", {})
        is_own = each.get("rule") in OWN_VIEW or "change" in each
        node = each["node"] if is_own else each.get("to")
        subject = numbers.get("member") or numbers.get("node_id") or numbers.get("server")
        return each.get("rule") or each.get("name") or each.get("change"), node, subject

    def times(told: Any) -> list[int]:
        return [each["time"] for each in told["events"] if topic(each) == topic(event)]

    ours, theirs = (
        [each for each in times(told) if each < event["time"] + 500 * MS]
        for told in (original, story)
    )
    return len(theirs) >= len(ours) and theirs[-1] > event["time"] - 500 * MS


def effects(story: Any) -> Iterator[tuple[Any, Callable[[Any], bool]]]:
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
    def run(deleted: frozenset[int]) -> Any:
        kept = (f"at {at}ms {what}\n" for n, (at, what) in lines.items() if n not in deleted)
        return record(parse_scenario(head + "".join(kept)), seed)

    add_causes(run(frozenset()), Runner())
    story = run(frozenset()).story
    for effect, is_in in effects(story):
        counts["effects"] += 1
        what = effect.get("text") or f"the harm to w from {effect['from']} us"
        # What comes after an effect is no cause of it, but could bring it about again.
        last_us = effect.get("time", effect.get("until"))
        later = {n for n, (at, _) in lines.items() if at * MS > last_us}
        for step in effect["because"]["steps"] if "because" in effect else ():
            counts["causes"] += 1
            line = story["events"][step]["line"]
            if lines[line] in harmless:
                yield f"harmless '{lines[line][1]}' named for: {what}"
            if all(is_in(run(frozenset(each)).story) for each in ({line}, {line, *later})):
                yield f"it stays without {lines[line][1]}: {what}"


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
