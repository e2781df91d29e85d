"""The pictures of "Snapshots, the AOF and the journal"."""

from .charts import Timeline
from .runs import run_of, scenario_in
from .svg import MARGIN, Picture


def layers() -> Picture:
    """The three places of a write, and the accident that each survives."""
    picture = Picture(130)
    picture.box(MARGIN, 20, 156, 56, "red", "The server's\nmemory")
    picture.box(242, 20, 156, 56, "amber", "The operating\nsystem's cache")
    picture.box(468, 20, 156, 56, "green", "The disk")
    for x, call in (172, "write"), (398, "fsync"):
        picture.arrow([(x, 56), (x + 70, 56)])
        picture.text(x + 35, 40, call, style="code")
    picture.text(94, 100, "lost in a crash", "red")
    picture.text(320, 100, "lost in a power cut", "amber")
    picture.text(546, 100, "survives both", "green")
    return picture


def losses() -> Picture:
    """What four kinds of persistence lose in a power cut, and in a crash."""
    picture = Picture()
    scenario = scenario_in("persistence", "power.txt")
    for fault, name in ("power-off", "power cut"), ("kill", "kill -9"):
        run = run_of(scenario.replace("power-off", fault))
        acknowledged = {acks["node"]: acks["times"] for acks in run.story["acks"]}
        servers = [node["name"] for node in run.story["nodes"] if node["type"] == "data"]
        timeline = Timeline(picture, servers, [0, 2, 4, 6, 8, 10, 12])
        for server in servers:
            times = acknowledged[server]
            lost = sum(loss["count"] for loss in run.story["losses"] if loss["node"] == server)
            timeline.span(server, times[0], times[-lost - 1], "green", "survive")
            if lost:
                timeline.span(server, times[-lost - 1], times[-1], "red")
            label = f"{lost} lost" if lost else "none lost"
            picture.text(548, timeline.y[server], label, "red" if lost else "green", "start")
        timeline.moment(run.first(type="fault")["time"], name)
    return picture


def fork() -> Picture:
    """Memory pages that a parent and its child share, after a write to one of them."""
    picture = Picture(220)
    picture.box(40, 16, 260, 40, "blue", "The server runs SET b 9")
    picture.box(340, 16, 260, 40, "amber", "Its child writes the snapshot")
    pages = [("b = 9", "blue"), ("a = 1", "muted"), ("c = 3", "muted"), ("b = 2", "amber")]
    for number, (contents, tone) in enumerate(pages):
        x = 60 + 140 * number
        picture.box(x, 130, 100, 44, tone, contents, "code")
        if tone != "amber":
            picture.arrow([(130 + 40 * number, 56), (x + 40, 130)], "blue")
        if tone != "blue":
            picture.arrow([(390 + 40 * number, 56), (x + 60, 130)], "amber")
    picture.text(110, 194, "copied at the write", "blue")
    picture.text(320, 194, "shared pages of memory", "muted")
    picture.text(530, 194, "as it was at the fork", "amber")
    return picture


def files() -> Picture:
    """What a start loads, with a snapshot alone, an AOF and the journal."""
    picture = Picture(236)
    rows = [
        ("Snapshot", "dump.rdb", "red", "in no file"),
        ("AOF", "the base, from the last rewrite", "green", "the log of commands"),
        ("Journal", "dump.rdb", "green", "the journal"),
    ]
    picture.text(250, 22, "The data at one moment", style="bold")
    picture.text(508, 22, "The writes since then", style="bold")
    for number, (name, base, tone, tail) in enumerate(rows):
        y = 44 + 52 * number
        picture.text(100, y + 20, name, anchor="end", style="bold")
        picture.box(112, y, 274, 40, "blue", base)
        picture.box(392, y, 232, 40, tone, tail, "dashed" if tone == "red" else "")
    picture.arrow([(112, 204), (624, 204)], "muted")
    picture.text(368, 220, "A start loads the left part, and replays the right part.", "muted")
    return picture


PICTURES = [layers, losses, fork, files]
