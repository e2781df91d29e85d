"""The pictures of "Replication"."""

from .charts import Sequence, seconds
from .runs import run_of, scenario_in
from .svg import MARGIN, Picture


def handshake() -> Picture:
    """A replica's first sync, and a later one that resumes the stream."""
    run = run_of(scenario_in("replication", "resync.txt"))
    chart = Sequence({"n1": "primary", "n2": "replica"})
    first, second, _ = run.events(name="PSYNC")
    full, partial = run.first(name="FULLRESYNC"), run.first(name="CONTINUE")
    _, replication_id, offset = full["fields"]["reply"].split()
    short_id = replication_id[:4] + "…"
    linked_us = next(time_us for time_us, is_up in run.changes("n2", "link") if is_up)
    cut_us = run.first(type="fault")["time"]
    chart.message(first["time"], "n2", ["n1"], "PSYNC ? -1")
    chart.message(full["time"], "n1", ["n2"], f"FULLRESYNC {short_id} {offset}", "amber")
    chart.message(linked_us, "n1", ["n2"], "a snapshot of all data", "amber")
    chart.message(run.story["acks"][0]["times"][0], "n1", ["n2"], "each write, as a command")
    chart.note(
        cut_us, "n2", f"cut off at offset {run.state('n2', second['time'])['offset']}", "red"
    )
    asked = int(second["fields"]["offset"])
    missed = run.state("n1", partial["time"])["offset"] - asked + 1
    chart.message(second["time"], "n2", ["n1"], f"PSYNC {short_id} {asked}")
    chart.message(
        partial["time"], "n1", ["n2"], f"CONTINUE, and the {missed} missing bytes", "green"
    )
    return chart


def backlog() -> Picture:
    """The backlog and the replica's offset at two reconnections."""
    run = run_of(scenario_in("replication", "resync.txt"))
    picture = Picture(270)
    requests = run.events(name="PSYNC")[1:]
    longest = run.state("n1", requests[-1]["arrived"])["offset"]
    for row, request in enumerate(requests):
        top = 10 + 132 * row
        state = run.state("n1", request["arrived"])
        asked, first, last = int(request["fields"]["offset"]), state["backlog"], state["offset"]
        asked_x, first_x, last_x = (MARGIN + 590 * at / longest for at in (asked, first, last))
        tone, result = ("green", "partial resync") if asked >= first else ("red", "full sync")
        title = f"The stream of n1 at {seconds(request['arrived'])}"
        picture.text(MARGIN, top + 10, title, "plain", "start", "bold")
        picture.box(MARGIN, top + 46, first_x - MARGIN, 32, "muted", "dropped", "flat")
        picture.box(first_x, top + 46, last_x - first_x, 32, "blue", "backlog")
        picture.text(first_x, top + 35, str(first), "blue", style="small")
        picture.text(last_x, top + 35, str(last), "blue", style="small")
        picture.arrow([(asked_x, top + 112), (asked_x, top + 78)], tone)
        picture.text(asked_x + 8, top + 102, f"n2 asks for {asked}: {result}", tone, "start")
    return picture


def fork() -> Picture:
    """Three streams after a promotion."""
    run = run_of(scenario_in("replication", "promotion.txt"))
    picture = Picture(250)
    before_us = run.first(name="PSYNC", node="n3", after_us=10**6)["time"] - 10_000
    states = {node: run.state(node, before_us) for node in ("n1", "n2", "n3")}
    old_id, shared = states["n2"]["fork"]
    scale = 370 / max(state["offset"] for state in states.values())
    fork_x = 50 + scale * shared
    verdicts = {"n1": "past the fork: full sync", "n2": "the new primary", "n3": "partial resync"}
    for row, (node, state) in enumerate(states.items()):
        y, end_x = 50 + 54 * row, 50 + scale * state["offset"]
        picture.text(40, y + 16, node, anchor="end", style="bold")
        picture.box(50, y, min(end_x, fork_x) - 50, 32, "blue", f"ID {old_id[:4]}…")
        if end_x > fork_x:
            tone = "red" if state["replid"] == old_id else "green"
            picture.box(fork_x, y, end_x - fork_x, 32, tone, f"ID {state['replid'][:4]}…")
        picture.text(430, y + 7, f"offset {state['offset']}", "muted", "start")
        picture.text(430, y + 25, verdicts[node], "plain", "start")
    picture.line([(fork_x, 34), (fork_x, 200)], "plain", "dashed")
    picture.text(fork_x, 22, f"n2 is promoted at offset {shared}")
    picture.legend(226, {"common writes": "blue", "only on n1": "red", "only on n2": "green"}, 50)
    return picture


PICTURES = [handshake, backlog, fork]
