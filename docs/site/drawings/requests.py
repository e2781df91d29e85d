"""The pictures of "A request and the event loop"."""

from pyredis.protocol.requests import RequestReader
from pyredis.protocol.resp import encode_command

from .charts import Sequence
from .runs import run_of, scenario_in
from .svg import MARGIN, Picture


def parsing() -> Picture:
    """A request that arrives in two reads, and what the parser returns after each."""
    picture = Picture(190)
    request = encode_command([b"SET", b"visits", b"10"])
    cut = request.index(b"sits")
    reader = RequestReader()
    for number, piece in enumerate([request[:cut], request[cut:]]):
        y = 22 + 90 * number
        reader.receive(piece)
        words = reader.next(len(request), authenticated=True)
        picture.text(MARGIN, y, f"Read {number + 1}: {len(piece)} bytes", "plain", "start", "bold")
        x = MARGIN
        for line in piece.splitlines(keepends=True):
            shown = repr(line)[2:-1]
            width = 8.6 * len(shown) + 10
            tone = "amber" if line[:1] in b"*$" else "blue"
            picture.box(x, y + 16, width, 30, tone, shown, "code")
            x += width + 4
        picture.arrow([(x + 6, y + 31), (410, y + 31)], "muted")
        if words is None:
            picture.box(416, y + 16, 208, 30, "muted", "incomplete: keep the bytes")
        else:
            picture.box(416, y + 16, 208, 30, "green", b" ".join(words).decode(), "code")
    picture.legend(174, {"counts and lengths": "amber", "words": "blue"})
    return picture


def batch() -> Picture:
    """The four phases of the event loop."""
    picture = Picture(160)
    phases = [
        "1. Read requests,\nand run them\none by one",
        "2. Run the\ntimers that\nare due",
        "3. Append the\nwrites to the\nfile on disk",
        "4. Send replies,\nand the writes\nto the replicas",
    ]
    for number, phase in enumerate(phases):
        x = MARGIN + 157 * number
        picture.box(x, 16, 137, 76, "blue", phase)
        if number:
            picture.arrow([(x - 20, 54), (x, 54)])
    picture.box(175, 114, 290, 30, "muted", "Sleep until a socket or timer is ready")
    picture.arrow([(555, 92), (555, 129), (465, 129)])
    picture.arrow([(175, 129), (85, 129), (85, 92)])
    return picture


def write() -> Picture:
    """One SET on its way to the disk, the client and the replica."""
    run = run_of(scenario_in("requests", "visits.txt"))
    chart = Sequence({"alice": "client", "n1": "primary", "disk": "of n1", "n2": "replica"})
    start_us, server, command, reply = run.replies()[0]
    sent_us = run.first(type="fault")["time"]
    chart.message(sent_us, "alice", [server], command)
    chart.note(sent_us, server, "changes the key in memory")
    for time_us, kind, *fields in run.records:
        if not sent_us <= time_us < start_us + 5000:
            continue
        if kind == "disk":
            chart.message(time_us, server, ["disk"], fields[1], "amber")
        elif kind == "ask":
            chart.message(time_us, server, ["alice"], reply, "green")
        elif kind == "data" and fields[1] == "n2":
            chart.message(time_us, server, ["n2"], f"{command} arrives")
    return chart


def lost_update() -> Picture:
    """Two clients that increment by GET and SET."""
    run = run_of(scenario_in("requests", "visits.txt"))
    chart = Sequence({"alice": "client", "n1": "server", "bob": "client"})
    clients = [event["action"].split(":")[0].split("/")[1] for event in run.events(type="fault")]
    exchanges = [*zip(clients, run.replies(), strict=True)]
    for client, (time_us, server, command, reply) in exchanges[1:]:
        chart.message(time_us, client, [server], f"{command}  →  {reply}")
    chart.note(time_us, server, f"Two visits, but the counter is {reply}", "red")
    return chart


PICTURES = [parsing, batch, write, lost_update]
