"""The comparison of a story, and of the cards made from it, with what an observer has seen."""

import json
import re
import subprocess
from collections.abc import Iterator
from functools import lru_cache
from itertools import pairwise
from pathlib import Path
from typing import Any, NamedTuple

from pyredis.lab import web
from pyredis.lab.checks.losses import ledgers
from pyredis.lab.nodes.server import load_files
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.lab.story.recorder import record
from tests.soak.stories.observer import Observer, bits

_STATIC = Path(web.__file__).with_name("static")
_RAW = re.compile(r"kept/\d| -[A-Z]{4,}|\b[a-z]+_[a-z]+\b")  # a path, an error reply, a field
_ENDS = ("ClearedSdown", "PfailCleared", "FailCleared")


class Result(NamedTuple):
    problems: list[str]
    lost_writes: int
    cards: int


def observe(text: str, seed: int) -> tuple[Any, Observer]:
    """Return the story of a scenario with one client w1, and its observer."""
    observer = Observer()
    runner = Runner(keeps_going=True)
    _, story = record(parse_scenario(text), seed, runner, on_start=observer.attach)
    return story, observer


def check(text: str, seed: int) -> Result:
    """Run a scenario, and check its story and its cards."""
    story, observer = observe(text, seed)
    cards = cards_of(story)
    problems = [*story_problems(story, observer), *card_problems(cards, observer)]
    return Result(problems, sum(loss["count"] for loss in story["losses"]), len(cards))


# The story


def story_problems(story: Any, observer: Observer) -> Iterator[str]:
    """Yield what the story omits or gets wrong."""
    told = [number for loss in story["losses"] for number in _numbers(loss)]
    lost = [number for finding in observer.run.outcome.lost for number in finding.numbers]
    if sorted(told) != sorted(lost):
        yield f"{len(lost)} writes are lost, but {len(told)} are told of"
    for loss in story["losses"]:
        for problem in _loss_problems(loss, story["events"], observer):
            yield f"the writes {loss['ranges']}: {problem}"
    major = [event for event in story["events"] if event["major"]]
    yield from _untold_demotions(major, observer)
    yield from _untold_ends(story["events"])
    for event in major:
        if event["type"] in ("data", "link") and _RAW.search(event["text"]):
            yield f"not a plain sentence: {event['text']}"
        if event.get("change") == "incomplete" and not _has_true_reason(event, observer):
            yield f"no reason, or a wrong one: {event['text']}"


def _numbers(loss: Any) -> list[int]:
    return [number for first, last in loss["ranges"] for number in range(first, last + 1)]


def _loss_problems(loss: Any, events: list[Any], observer: Observer) -> Iterator[str]:
    if "doom" not in loss or loss["doom"]["event"] is None:
        yield "no event has doomed them"
        return
    doom = events[loss["doom"]["event"]]
    discard = None if loss["discard"]["event"] is None else events[loss["discard"]["event"]]
    if not doom["major"] or (discard and not discard["major"]):
        yield "the story does not list an event that it names"
    if discard and discard["time"] < doom["time"]:
        yield "they were discarded before they were doomed"
    for number in _numbers(loss):
        first_us, origin = min(
            (reading.time_us, name)
            for name in observer.run.nodes
            for reading in observer.readings[name]
            if number in reading.writes
        )
        if origin != loss["node"]:
            yield f"{origin} has acknowledged write {number}"
        elif not _is_doom(loss["doom"]["text"], doom["time"], number, first_us, observer):
            yield f"not true at {doom['time']} us: {loss['doom']['text']}"
        elif not _is_discard(loss["discard"]["text"], discard, number, observer):
            yield f"not true: {loss['discard']['text']}"
        else:
            continue
        return


def _is_doom(text: str, time_us: int, number: int, written_us: int, observer: Observer) -> bool:
    """Return whether an event has had the effect on a write that a text claims."""
    name, _, claim = text.partition(" ")
    readings = observer.loaded(name)
    changes = [(old, new) for old, new in pairwise(readings) if new.time_us >= time_us]
    if claim.startswith("became a primary"):
        promoted = next((new for old, new in changes if new.is_primary > old.is_primary), None)
        return promoted is not None and number not in promoted.writes | readings[-1].writes
    if claim.startswith("gave way"):
        return any(new.is_primary < old.is_primary for old, new in changes) and time_us > written_us
    if claim.startswith("deleted"):
        drop_us = next(new.time_us for old, new in changes if number in old.writes - new.writes)
        return drop_us < time_us + 100_000 and not observer.is_down(name, time_us)
    if time_us not in observer.times("down", name):
        return False
    if "came back as a primary" in claim:
        back = next(reading for reading in readings if reading.time_us > time_us)
        return back.is_primary and number not in back.writes
    others = (observer.readings[other][-1] for other in observer.run.nodes if other != name)
    return not any(last.is_primary and number in last.writes for last in others)


def _is_discard(text: str, event: Any, number: int, observer: Observer) -> bool:
    """Return whether a text, and its event if it has one, tell of the last copy of a write."""
    nodes = observer.run.nodes
    holders = {name for name in nodes if number in observer.loaded(name)[-1].writes}
    running = {name for name in holders if not observer.is_down(name, observer.run.world.now_us)}
    if event is None:
        named = set(re.findall(r"\w+", text)) & nodes.keys()
        if "in the files" in text:
            return bool(named) and not running and all(number in _files(observer, n) for n in named)
        return bool(named) and named == running
    name = text.partition(" ")[0]
    if holders:
        if running or any(number in _files(observer, holder) for holder in holders):
            return False
        return name in holders and event["time"] == observer.times("down", name)[-1]
    drops = [
        (new.time_us, other)
        for other in nodes
        for old, new in pairwise(observer.loaded(other))
        if number in old.writes - new.writes
    ]
    if event["type"] == "data":
        return max(drops) == (event["time"], name)
    return any(other == name and 0 <= at - event["time"] < 100_000 for at, other in drops)


@lru_cache(maxsize=8)
def _files(observer: Observer, name: str) -> set[int]:
    """Return the writes that a start would find on a server's disk."""
    found = (ledgers(engine).get("w1", b"") for engine in load_files(observer.run.nodes[name]))
    return {number for ledger in found for number in bits(ledger)}


def _untold_demotions(major: list[Any], observer: Observer) -> Iterator[str]:
    """Yield the demotions of primaries with writes that no major event has ordered or told."""
    for name in observer.run.nodes:
        since_us = 0  # when it has started or become a primary
        for old, new in pairwise(observer.readings[name]):
            if new.is_primary > old.is_primary:
                since_us = new.time_us
            is_start = new.time_us in observer.times("up", name)
            if new.is_primary < old.is_primary and old.writes and not is_start:
                order = re.compile(rf"{name}: REPLICAOF|to demote {name} to|{name} became a repl")
                texts = (e["text"] for e in major if since_us <= e["time"] <= new.time_us)
                if not any(map(order.search, texts)):
                    yield f"nothing tells of the demotion of {name} at {new.time_us} us"


def _untold_ends(events: list[Any]) -> Iterator[str]:
    """Yield the suspicions whose beginning is a major event, and whose end is not."""
    told = set()
    for event in events:
        pair = event["node"], event.get("subject")
        if event.get("phase") == "detect" and event["major"]:
            told.add(pair)
        elif event.get("rule") in _ENDS and pair in told:
            told.remove(pair)
            if not event["major"]:
                yield f"the story omits: {event['text']}"


def _has_true_reason(event: Any, observer: Observer) -> bool:
    """Return whether "came back without ..." ends with what the scenario and the log confirm."""
    name, time_us = event["node"], event["time"]
    node = observer.run.nodes[name]
    config = node.engine.config
    last_us = max(r.time_us for r in observer.loaded(name) if r.time_us < time_us)
    start_us = max(at for at in observer.times("up", name) if at <= time_us)

    def came(step: str) -> bool:
        return any(last_us <= at <= start_us for at in observer.times("fault", f"{step} {name}"))

    log = " ".join(text for at, _, text in node.lines if start_us <= at <= time_us)
    has_snapshot = "DB loaded from disk" in log
    has_journal = config.journal and config.save and not config.appendonly
    is_plain = not (config.appendonly or has_journal or came("erase"))
    reasons = {
        "disk had been erased": came("erase"),
        "power cut took the end of its AOF": came("power-off") and config.appendonly,
        "power cut took the end of its journal": came("power-off") and has_journal,
        "last snapshot was too old": is_plain and has_snapshot,
        "had not saved a snapshot": is_plain and config.save and not has_snapshot,
        "saves nothing": is_plain and not config.save and not has_snapshot,
    }
    return any(words in event["text"] and is_true for words, is_true in reasons.items())


# The cards


def cards_of(story: Any) -> list[Any]:
    """Return what each card says at each major event."""
    command = ["node", "--no-warnings", Path(__file__).with_name("cards.mjs"), _STATIC]
    done = subprocess.run(
        command, input=json.dumps(story), stdout=subprocess.PIPE, text=True, check=True
    )
    return list(json.loads(done.stdout))


def card_problems(cards: list[Any], observer: Observer) -> Iterator[str]:
    """Yield the numbers and cells that differ from their server or client at that time."""
    for card in cards:
        for problem in _card_problems(card, observer):
            yield f"the card of {card['name']} at {card['time']} us {problem}"


def _card_problems(card: Any, observer: Observer) -> Iterator[str]:
    name, time_us = card["name"], card["time"]
    marks = observer.run.clients["w1"].ledger.acknowledged
    acknowledged = {number for number, mark in marks.items() if mark.time_us <= time_us}
    reading = observer.at(name, time_us)
    true = {r"([\d,]+) acknowledged": len(acknowledged)}
    if reading is not None:
        true[r"offset ([\d,]+)"] = reading.offset
        true[r"([\d,]+) changes? in no snapshot"] = reading.unsaved
        true[r"epoch (\d+)"] = reading.epoch or 0
    for text in card["texts"]:
        for pattern, value in true.items():
            if (found := re.fullmatch(pattern, text)) and int(found[1].replace(",", "")) != value:
                yield f"says '{text}', but the number was {value}"
    if reading is None or not card["cells"]:
        return
    held, unsynced = set(card["cells"]["held"]), set(card["cells"]["unsynced"])
    if not observer.is_down(name, time_us):
        if reading.is_loading or held != reading.writes & acknowledged:
            yield f"shows {len(held)} writes, but it had {len(reading.writes & acknowledged)}"
    elif {"AOF on", "journal on"} & set(card["texts"]) or _has_journal(name, observer):
        back = next((r for r in observer.loaded(name) if r.time_us > time_us), None)
        erased = observer.times("fault", f"erase {name}")
        has_same_disk = back and not any(reading.time_us <= at <= back.time_us for at in erased)
        if has_same_disk and (unmarked := held - unsynced - back.writes):
            yield f"shows {len(unmarked)} writes as synced, which its next start lacks"


def _has_journal(name: str, observer: Observer) -> bool:
    config = observer.run.nodes[name].engine.config
    return bool(config.journal and config.save)
