"""The pictures of "Sentinel"."""

from itertools import pairwise

from .charts import Sequence, Timeline
from .runs import run_of, scenario_in
from .svg import MARGIN, Picture, Tone

_QUESTION = "SENTINEL is-master-down-by-addr"


def failover() -> Picture:
    """The messages and decisions of one failover, from the leader's point of view."""
    run = run_of(scenario_in("sentinel", "failover.txt"))
    sentinels = dict.fromkeys(["s1", "s2", "s3"], "Sentinel")
    chart = Sequence({**sentinels, "n1": "primary", "n2": "replica", "n3": "replica"})
    elected = run.first(rule="Elected")
    leader, epoch = elected["node"], elected["numbers"]["epoch"]
    peers = [name for name in sentinels if name != leader]
    chart.note(run.first(action="kill n1")["time"], "n1", "crashes", "red")

    chart.step()
    for suspicion in run.events(rule="MarkedSdown"):
        if suspicion["time"] <= run.first(rule="MarkedSdown", node=leader)["time"]:
            chart.note(suspicion["time"], suspicion["node"], "SDOWN", "amber")

    chart.step()
    question = run.first(name=_QUESTION, node=leader)
    chart.message(question["time"], leader, peers, "Is n1 down?")
    odown = run.first(rule="MarkedOdown", node=leader)
    for answer in run.events(name="reply", to=leader, vote="*"):
        if answer["time"] <= odown["time"]:
            word = "yes" if answer["fields"]["down"] else "not yet"
            chart.message(answer["time"], answer["node"], [leader], word)
    agreeing = " and ".join(odown["numbers"]["agreeing"])
    chart.note(odown["time"], leader, f"ODOWN: {agreeing} agree", "red")

    chart.step()
    request = run.first(name=_QUESTION, candidate=leader)
    chart.message(request["time"], leader, peers, f"Vote for me in epoch {epoch}")
    for peer in peers:
        vote = run.first(name="reply", node=peer, vote=leader)
        chart.message(vote["time"], peer, [leader], "vote", "green")
    chart.note(elected["time"], leader, f"leader of epoch {epoch}", "green")

    chart.step()
    selected = run.first(rule="ReplicaSelected")
    successor = selected["numbers"]["replica"]
    offsets = [f"{name} has {known['offset']}" for name, known in selected["numbers"]["ranking"]]
    chart.note(selected["time"], leader, f"compares offsets: {', '.join(offsets)}")

    chart.step()
    promotion = run.first(name="SLAVEOF", to=successor)
    chart.message(promotion["time"], leader, [successor], "SLAVEOF NO ONE")
    confirmed = run.first(rule="ReplicaPromoted")
    chart.message(confirmed["time"], successor, [leader], "INFO says: I am a primary", "green")

    chart.step()
    hello = run.first(name="hello", config_epoch=epoch)
    chart.message(hello["time"], leader, peers, f"hello: {successor}, config epoch {epoch}")
    sibling = run.first(rule="ReconfigurationSent", reason="NEW_PRIMARY")
    chart.message(sibling["time"], leader, [sibling["numbers"]["server"]], f"SLAVEOF {successor}")

    chart.step()
    chart.note(run.first(action="start n1")["time"], "n1", "restarts as a primary", "amber")
    demotion = run.first(rule="ReconfigurationSent", reason="WRONG_ROLE")
    chart.message(demotion["time"], demotion["node"], ["n1"], f"SLAVEOF {successor}")
    return chart


def minority() -> Picture:
    """Five Sentinels on two sides of a partition, and how far each side gets."""
    run = run_of(scenario_in("sentinel", "minority.txt"))
    picture = Picture(280)
    lost = run.first(rule="ElectionLost")
    time_us = lost["time"] - 10**6
    sides = {MARGIN: (["s1", "s2"], ["n3"]), 336: (["s3", "s4", "s5"], ["n1", "n2"])}
    for left, (sentinels, servers) in sides.items():
        suspecting = [name for name in sentinels if "n1" in run.state(name, time_us)["suspects"]]
        for column, name in enumerate(sentinels):
            tone, view = ("red", "n1 is down") if name in suspecting else ("blue", "n1 is up")
            picture.box(left + 98 * column, 40, 92, 52, tone, f"{name}\n{view}")
        for column, name in enumerate(servers):
            role = run.state(name, time_us)["role"]
            tone = "green" if role == "primary" else "muted"
            picture.box(left + 98 * column, 108, 92, 52, tone, f"{name}\n{role}")
    picture.line([(320, 34), (320, 268)], "red", "dashed thick")
    picture.text(320, 20, "partition", "red")
    odown = run.first(rule="MarkedOdown", node=lost["node"])["numbers"]
    ballot = run.state(lost["node"], time_us)["ballot"]
    agreeing = f"Quorum: {len(odown['agreeing'])} agree, {odown['quorum']} needed"
    votes = f"Majority: {len(ballot['voters'])} votes, {ballot['needed']} needed"
    picture.box(MARGIN, 180, 288, 36, "green", f"{agreeing}. ODOWN.")
    picture.box(MARGIN, 226, 288, 36, "red", f"{votes}. No leader.")
    picture.box(336, 180, 288, 82, "muted", "Nobody suspects n1,\nso nobody starts an election.")
    return picture


def split_brain() -> Picture:
    """Two primaries at once, without and with a limit on the old one's writes."""
    picture = Picture()
    scenario = scenario_in("sentinel", "split.txt")
    limit = "set min-replicas-to-write 1\nset min-replicas-max-lag 2\n"
    for title, lines in ("Without a limit", ""), ("With min-replicas-to-write", limit):
        run = run_of(scenario + lines)
        successor = run.first(rule="ReplicaPromoted")["numbers"]["replica"]
        picture.text(MARGIN, picture.height + 20, title, "plain", "start", "bold")
        picture.height += 26
        timeline = Timeline(picture, ["n1", successor, "w1's writes"], [*range(0, 31, 5)])
        for fault, label in zip(run.events(type="fault"), ["partition", "heal"], strict=True):
            timeline.moment(fault["time"], label)
        for node in "n1", successor:
            roles = [*run.changes(node, "role"), (run.story["end"], "")]
            for (start_us, role), (end_us, _) in pairwise(roles):
                tone: Tone = "blue" if role == "primary" else "muted"
                timeline.span(node, start_us, end_us, tone, role)
        [loss] = run.story["losses"]
        timeline.span(
            "w1's writes", run.story["acks"][0]["times"][0], loss["from"], "green", "kept"
        )
        timeline.span("w1's writes", loss["until"], run.story["end"], "muted", "refused")
        timeline.span("w1's writes", loss["from"], loss["until"], "red")
        x, y = timeline.x(loss["from"]) + 4, timeline.y["w1's writes"]
        picture.text(x, y, f"{loss['count']} lost", "red", "start", "bold")
    return picture


PICTURES = [failover, minority, split_brain]
