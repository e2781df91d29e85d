"""The pictures of "Slots, redirects and migration"."""

import re

from pyredis.protocol.hash_slots import SLOTS, slot_of

from .charts import Sequence
from .runs import run_of, scenario_in
from .svg import MARGIN, Picture, Tone


def owners() -> Picture:
    """From keys to slots, and from slots to primaries."""
    run = run_of(scenario_in("slots", "ask.txt"))
    picture = Picture(190)

    def x_of(slot: int) -> float:
        return MARGIN + 608 * slot / SLOTS

    tones: dict[str, Tone] = {"a1": "blue", "b1": "green", "c1": "amber"}
    for node, tone in tones.items():
        [[first, last]] = run.state(node, 3 * 10**6)["slots"]
        label = f"{node}\nslots {first} to {last}"
        picture.box(x_of(first), 120, x_of(last) - x_of(first) - 2, 54, tone, label)
    for keys in ["{ann}:cart", "{ann}:name"], ["ann:orders"], ["ann:cart"], ["eve"]:
        [slot] = {slot_of(key.encode()) for key in keys}
        for row, key in enumerate(reversed(keys)):
            picture.text(x_of(slot), 46 - 20 * row, key, style="code")
        picture.arrow([(x_of(slot), 60), (x_of(slot), 120)])
        picture.text(x_of(slot), 86, f"slot {slot}", "muted", style="halo")
    return picture


def ask() -> Picture:
    """A slot that moves key by key, and the replies that a client gets meanwhile."""
    run = run_of(scenario_in("slots", "ask.txt"))
    chart = Sequence({"client": "", "a1": "source", "b1": "target"})
    first_commands = (0, 2, 3, 4, 7)  # of the chapter's five steps
    for number, (time_us, server, command, reply) in enumerate(run.replies()[1:]):
        if number in first_commands:
            chart.step()
        words = command.split()
        if words[0] == "CLUSTER":
            chart.note(time_us, server, " ".join(words[1:4]), "amber")
        elif words[0] == "MIGRATE":
            chart.message(time_us, server, ["b1"], f"{words[-3]} moves", "amber")
        else:
            chart.message(time_us, "client", [server], command)
            answer = re.sub(r"^\(error\) (\w+ \d+) .*", r"\1 b1", reply)
            chart.message(
                time_us, server, ["client"], answer, "green" if answer == reply else "red"
            )
    return chart


def atomic() -> Picture:
    """A slot that moves as a whole, while a client writes to it."""
    run = run_of(scenario_in("slots", "atomic.txt"))
    chart = Sequence({"w1": "client", "a1": "source", "b1": "target"})
    chart.step()
    chart.message(run.first(rule="MigrationStarted")["time"], "b1", ["a1"], "Give me slot 2326")
    snapshot_us = run.first(name="SLOTSSNAPSHOT")["time"]
    chart.message(snapshot_us, "a1", ["b1"], "a snapshot of its keys", "amber")
    chart.step()
    write_us = next(time_us for time_us in run.story["acks"][0]["times"] if time_us > snapshot_us)
    chart.message(write_us, "w1", ["a1"], "writes go on")
    chart.message(write_us, "a1", ["b1"], "and are passed on", "amber")
    chart.step()
    handoff = run.first(rule="HandoffStarted")
    lag = handoff["numbers"]["lag_bytes"]
    chart.note(handoff["time"], "a1", f"b1 is only {lag} bytes behind: pause writes", "red")
    chart.step()
    claim = run.first(rule="MigrationCompleted", node="b1")
    epoch = claim["numbers"]["config_epoch"]
    chart.message(claim["time"], "a1", ["b1"], "That was the last write", "amber")
    chart.message(claim["time"], "b1", ["a1"], f"The slot is mine, config epoch {epoch}", "green")
    chart.step()
    end = run.first(rule="MigrationCompleted", node="a1")
    pause_ms = end["numbers"]["write_pause_ms"]
    chart.note(end["time"], "a1", f"resumes after {pause_ms} ms, and deletes its copy")
    moved = run.first(name="MOVED")
    chart.message(moved["time"], "a1", ["w1"], moved["fields"]["error"], "red")
    return chart


PICTURES = [owners, ask, atomic]
