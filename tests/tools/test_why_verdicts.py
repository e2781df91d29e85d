"""The first line of ``pyredis why``, for the answers that simulated servers really give."""

import re

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.lab.story.event_log import SimEventLog
from pyredis.tools.why_verdicts import Answers, verdict_on

GROUPS = {
    "SENTINEL": "nodes n1 n2; config n2: replicaof {n1}; set repl-diskless-sync-delay 0; "
    "sentinels s1 s2 s3; monitor mymaster n1 quorum 2 down-after 1s failover-timeout 4s",
    "CLUSTER": "cluster 3 x 2; set node-timeout 1s",
    "RAFT": "raft n1 n2 n3",
}


def verdicts(command: str, steps: str) -> str:
    """Return the verdicts from 3 s to 9 s, one a line. That of a problem begins with "!"."""
    scenario = parse_scenario(f"{GROUPS[command]}; {steps}; end 9s".replace("; ", "\n"))
    question = [command, "WHY", "mymaster"] if command == "SENTINEL" else [command, "WHY"]
    found: list[str] = []
    with Runner().simulation(scenario, 1) as run:
        names = SimEventLog(run.network)
        run.start()
        for time_us in range(3_000_000, 9_000_000, 50_000):
            run.advance(time_us)
            replies = {name: run.ask(name, question) for name in run.monitors()}
            answers = {
                name: parsed(reply, names) for name, reply in replies.items() if type(reply) is list
            }
            verdict = verdict_on(command, answers, silent=replies.keys() - answers.keys())
            line = f"!{verdict.text}" if verdict.topic else verdict.text
            if found[-1:] != [line]:
                found.append(line)
    return "\n".join(found)


def parsed(reply: list[bytes], names: SimEventLog) -> Answers:
    answers = {}
    for topic, value in zip(reply[::2], reply[1::2], strict=True):
        lines = value if isinstance(value, list) else [value]
        answers[topic.decode()] = [names.named(line.decode()) for line in lines if line]
    return answers


CASES = [
    ("SENTINEL", "at 4s kill n1", "^the primary answers.*late.*votes.*in progress.*carry one out$"),
    ("SENTINEL", "at 4s kill {n1,n2}", "next attempt at a failover has not begun$"),
    ("SENTINEL", "at 4s kill {n1,s2,s3}", "down for s1, but is not marked ODOWN$"),
    ("SENTINEL", "at 4s kill s3; at 7s clock s1 +1h", "unreachable\n!TILT mode .* on s1$"),
    ("CLUSTER", "at 4s kill a1", "^all nodes serve.*suspected.*for a2.*\nthe nodes that answer"),
    ("CLUSTER", "at 4s kill {a1,b1}", "without a majority, a2, b2, c2 cannot take over$"),
    ("CLUSTER", "at 4s kill {a1,a2}", "refused by b1, b2, c1, c2$"),
    ("CLUSTER", "set cluster-replica-no-failover yes; at 4s kill a1", "a2 may not take over$"),
    ("RAFT", "at 4s kill primary", r"^n\d leads term 1\n!the last known.*\nn\d leads term \d$"),
    ("RAFT", "at 4s kill {n1,n2}", "!no leader is known$"),
    ("RAFT", "at 4s partition primary", r"leads term \d, but a problem is reported by n\d$"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("command", "steps", "expected"), CASES)
def test_the_verdict_follows_a_failure(command: str, steps: str, expected: str) -> None:
    found = verdicts(command, steps)
    assert re.search(expected, found, re.S), found


@pytest.mark.parametrize(
    ("command", "routine"), [("SENTINEL", "SDOWN"), ("CLUSTER", "NOT_A_REPLICA"), ("RAFT", "NONE")]
)
def test_only_a_routine_code_is_healthy_whatever_the_wording(command: str, routine: str) -> None:
    def is_healthy(*codes: str) -> bool:
        answers = {topic: ["reworded"] for topic in ("failover", "state", "leader")}
        answers |= {"codes": list(codes), "leader-id": ["a"], "term": ["1"]}
        return not verdict_on(command, {"a": answers}, silent=()).topic

    assert is_healthy(routine)
    assert not is_healthy()
    assert not is_healthy("UNKNOWN")
    assert not is_healthy(routine, "UNKNOWN")


def test_a_broken_link_between_raft_members_is_not_hidden() -> None:
    answers = {"codes": ["NONE"], "leader-id": ["a"], "term": ["1"], "peers": ["b: no reply"]}
    assert verdict_on("RAFT", {"a": answers}, silent=()).topic == "peers"
    assert verdict_on("RAFT", {"a": answers}, silent=["b"]).topic == ""
