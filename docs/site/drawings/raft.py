"""The pictures of "Raft"."""

from pyredis.tools.lab.files import read_scenario

from .charts import Sequence, seconds
from .runs import Run, run_of, scenario_in
from .svg import MARGIN, Picture, Tone

_TERM_TONES: list[Tone] = ["muted", "blue", "amber", "green", "red"]


def commit() -> Picture:
    """One write, from the client to a majority and back."""
    run = run_of(scenario_in("raft", "raft.txt"))
    chart = Sequence({"alice": "client", "n1": "leader", "n2": "follower", "n3": "follower"})
    replied_us, leader, command, reply = run.replies()[0]
    sent_us = run.first(type="fault")["time"]
    request = run.first(sent_us, name="AppendEntries")
    index = request["fields"]["prev_log_index"] + 1
    chart.message(sent_us, "alice", [leader], command)
    chart.note(sent_us, leader, f"stores entry {index}, and holds the reply", "amber")
    chart.message(request["time"], leader, ["n2", "n3"], f"AppendEntries: entry {index}")
    answer = run.first(sent_us, name="reply", success=True)
    chart.note(answer["time"], answer["node"], f"stores entry {index}", "amber")
    chart.message(answer["time"], answer["node"], [leader], "success", "green")
    chart.note(replied_us, leader, "2 of 3 have it: committed", "green")
    chart.message(replied_us, leader, ["alice"], reply, "green")
    return chart


def _logs(picture: Picture, run: Run, time_us: int, left: float, top: float, cell: float) -> None:
    """Draw the log of each member at a time. An entry shows its term."""
    members = [node["name"] for node in run.story["nodes"] if node["type"] == "data"]
    for index in range(1, max(run.state(name, time_us)["log"][-1][2] for name in members) + 1):
        picture.text(
            left + 26 + cell * (index - 0.5), top - 10, f"#{index}", "muted", style="small"
        )
    for row, member in enumerate(members):
        state, y = run.state(member, time_us), top + 32 * row
        is_up = state["status"] == "up"
        picture.text(left, y + 13, member, "plain" if is_up else "muted", "start", "bold")
        terms = [term for term, first, last in state["log"] for _ in range(first, last + 1)]
        for at, term in enumerate(terms):
            style = "" if at < state["commit"] else "dashed"
            picture.box(left + 28 + cell * at, y, cell - 4, 26, _TERM_TONES[term], str(term), style)
        role = "down" if not is_up else "leader" if state["role"] == "primary" else ""
        picture.text(left + 30 + cell * len(terms), y + 13, role, "muted", "start", "small")


def _frames(run: Run, frames: dict[str, int], member_count: int) -> Picture:
    """Draw the logs at four times, in two rows."""
    frame_height = 64 + 32 * member_count
    picture = Picture(2 * frame_height + 34)
    for number, (title, time_us) in enumerate(frames.items()):
        left, top = MARGIN + 312 * (number % 2), frame_height * (number // 2)
        picture.text(left, top + 20, title, "plain", "start", "bold")
        _logs(picture, run, time_us, left, top + 56, 44)
    legend = "Each box is an entry, and shows its term. Dashed: not known to be committed."
    picture.text(MARGIN, picture.height - 16, legend, "muted", "start")
    return picture


def logs() -> Picture:
    """The logs while a leader is cut off and replaced."""
    run = run_of(scenario_in("raft", "raft.txt"))
    times = {
        "x = 1 is committed": 2_900_000,
        "n1 is cut off with x = 2": 3_500_000,
        "x = 3 is committed": 6_500_000,
        "n1 has caught up": 8_900_000,
    }
    frames = {f"{seconds(time_us)}: {title}": time_us for title, time_us in times.items()}
    return _frames(run, frames, 3)


def old_term() -> Picture:
    """The case of the paper's Figure 8: an entry on a majority is overwritten."""
    run = Run(read_scenario("raft/own-term")[0])
    frames = {
        "(a) n1 copies entry 2 to n2": 2_400_000,
        "(b) n5 leads, with another entry 2": 3_250_000,
        "(c) Three of five have n1's entry 2": 4_150_000,
        "(d) n5 overwrites it": 7_900_000,
    }
    return _frames(run, frames, 5)


PICTURES = [commit, logs, old_term]
