"""The pictures of "Gossip and the cluster's elections"."""

from pyredis.cluster.model import messages, packets, slots
from pyredis.cluster.rules.gossip import ENTRIES_MIN

from .charts import Sequence, Timeline
from .runs import Run, run_of, scenario_in
from .svg import MARGIN, Picture


def _run() -> Run:
    return run_of(scenario_in("gossip", "gossip.txt"))


def heartbeat() -> Picture:
    """The contents of a PING in which a primary mentions its suspicion."""
    run = _run()
    for ping in run.events(name="PING", suspects=["a1"], primary=None):
        arrivals = (record for record in run.records if record[:2] == (ping["arrived"], "data"))
        [data] = [data for *_, receiver, data in arrivals if receiver == ping["to"]]
        message = packets.decode(data)
        if len(message.body.gossip) > ENTRIES_MIN:  # A random draw can come up short.
            break
    simulation = run.simulation
    names = {simulation.ask(name, ["CLUSTER", "MYID"]).decode(): name for name in simulation.nodes}
    sender, header = ping["node"], message.header
    gossip = message.body.gossip
    picture = Picture(96 + 34 * len(gossip))
    title = f"A PING from {sender} to {ping['to']}, {len(data)} bytes"
    picture.text(MARGIN, 20, title, "plain", "start", "bold")
    picture.text(150, 62, "The header: about myself", "muted")
    picture.text(464, 62, "The gossip: about some others", "muted")
    about_sender = (
        f"I am {sender}, a primary.\nI own the slots {slots.describe(header.slots)}.\n"
        f"My config epoch is {header.config_epoch}.\nThe current epoch is {message.current_epoch}."
    )
    picture.box(MARGIN, 80, 272, 34 * len(gossip) - 4, "blue", about_sender)
    for row, entry in enumerate(gossip):
        is_suspected = entry.flags & messages.PFAIL
        tone, opinion = ("amber", "PFAIL") if is_suspected else ("green", "seems fine")
        label = f"{names[entry.node_id]} at {entry.host}:{entry.port}: {opinion}"
        picture.box(304, 80 + 34 * row, 320, 30, tone, label)
    return picture


def suspicion() -> Picture:
    """What each node thinks of the dead primary, and the messages that carry it."""
    run = _run()
    picture = Picture()
    primaries = ["b1", "c1", "d1", "e1"]
    failure = run.first(rule="MarkedFail")
    first_us = run.first(rule="MarkedPfail")["time"]
    start_s = first_us // 200_000 / 5 - 0.2
    marks = [round(start_s + 0.2 * step, 1) for step in range(6)]
    timeline = Timeline(picture, [*primaries, "a2", "a3"], marks)
    for node in timeline.y:
        pfail, fail = (
            next((time_us for time_us, flagged in run.changes(node, key) if flagged), None)
            for key in ("suspects", "failed")
        )
        timeline.span(node, 0, pfail or fail, "green")
        timeline.span(node, pfail or fail, fail, "amber")
        timeline.span(node, fail, run.story["end"], "red", "FAIL")
    for report in run.events(first_us, type="message", suspects=["a1"]):
        sender, receiver = report["node"], report["to"]
        if report["time"] < failure["time"] and {sender, receiver} <= {*primaries}:
            # The last reports have one time, and are drawn side by side.
            x = timeline.x(report["time"]) + 2
            x = min(x, timeline.x(failure["time"]) - 8 - 9 * primaries.index(sender))
            picture.arrow([(x, timeline.y[sender]), (x, timeline.y[receiver])], "plain")
            picture.box(x - 3, timeline.y[sender] - 3, 6, 6, style="solid")
    reports = failure["numbers"]["reports"]
    timeline.moment(failure["time"], f"{failure['node']} counts {reports}, and tells all", "red")
    meanings = {"a1 seems fine": "green", "PFAIL": "amber", "FAIL": "red"}
    picture.legend(picture.height + 10, meanings, 110)
    picture.text(616, picture.height + 10, "→ a primary's report", "muted", "end")
    picture.height += 32
    return picture


def election() -> Picture:
    """The election of a replica, and the return of the old primary."""
    run = _run()
    voters = ["b1", "c1", "d1", "e1"]
    roles = {"a1": "failed", "a2": "replica", "a3": "replica"}
    chart = Sequence(roles | dict.fromkeys(voters, "voter"))
    chart.step()
    for plan in run.events(rule="ElectionScheduled"):
        label = "offset {offset}, rank {rank}: waits {delay_ms} ms".format(**plan["numbers"])
        chart.note(plan["time"], plan["node"], f"{plan['node']} has {label}")
    chart.step()
    won = run.first(rule="ElectionWon")
    winner, epoch = won["node"], won["numbers"]["epoch"]
    asked_us = run.first(name="AUTH_REQUEST")["time"]
    chart.message(asked_us, winner, voters, f"Vote for me in epoch {epoch}")
    chart.step()
    for voter in won["numbers"]["voter_ids"]:
        vote_us = run.first(rule="VoteReceived", voter_id=voter)["time"]
        chart.message(vote_us, voter, [winner], "vote", "green")
    chart.note(won["time"], winner, "becomes the primary", "green")
    chart.step()
    claim = run.first(name="PONG", node=winner, config_epoch=epoch)
    label = f"I own {claim['fields']['slots']}, config epoch {epoch}"
    chart.message(claim["time"], winner, ["a3", *voters], label)
    chart.step()
    stale = run.first(rule="ClaimLost", claimant_id="a1")
    label = "I own {slots}, config epoch {config_epoch}".format(**stale["numbers"])
    chart.message(stale["time"], "a1", [stale["node"]], label, "red")
    update = run.first(name="UPDATE", node=stale["node"])
    label = f"UPDATE: {winner} does, config epoch {epoch}"
    chart.message(update["time"], update["node"], ["a1"], label)
    return chart


def cut_off() -> Picture:
    """A primary in a minority, which stops serving."""
    run = run_of(scenario_in("gossip", "cut-off.txt"))
    picture = Picture()
    timeline = Timeline(picture, ["a1", "a2"], [*range(2, 21, 2)])
    for fault, label in zip(run.events(type="fault"), ["partition", "heal"], strict=True):
        timeline.moment(fault["time"], label)
    [loss] = run.story["losses"]
    demoted_us, promoted_us = (run.changes(node, "role")[-1][0] for node in ("a1", "a2"))
    timeline.span("a1", 0, loss["from"], "blue", "primary")
    timeline.span("a1", loss["from"], loss["until"], "red", f"{loss['count']} lost")
    timeline.span("a1", loss["until"], demoted_us, "amber", "refuses clients")
    timeline.span("a1", demoted_us, run.story["end"], "muted", "replica")
    timeline.span("a2", 0, promoted_us, "muted", "replica")
    timeline.span("a2", promoted_us, run.story["end"], "blue", "primary")
    return picture


PICTURES = [heartbeat, suspicion, election, cut_off]
