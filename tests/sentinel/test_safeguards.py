"""Every safeguard is needed: without it a check fails, and with it the same run succeeds.

Random scenarios find most of these failures quickly. The rare ones have a scenario here.
"""

from __future__ import annotations

import re

import pytest

from pyredis.lab.cli import main
from pyredis.lab.run.safeguards import Safeguard
from pyredis.lab.sentinel.kind import SENTINELS, SimSentinelKind
from pyredis.lab.sentinel.safeguards import SAFEGUARDS
from tests.support.safeguards import assert_complete, assert_needed

SEEDS = range(1, 11)
GROUP = """\
nodes a b c
config {b,c}: replicaof {a}
config *: repl-diskless-sync-delay 0
sentinels s t u
"""
USUAL = f"{GROUP}monitor mymaster a quorum 2 down-after 500ms failover-timeout 2s\n"
GROUPS = range(8)
MANY = "\n".join(
    [
        "nodes " + " ".join(f"p{n} r{n}" for n in GROUPS),
        "config *: repl-diskless-sync-delay 0",
        "sentinels s t u",
        *(f"config r{n}: replicaof {{p{n}}}" for n in GROUPS),
        *(f"monitor m{n} p{n} quorum 2 down-after 500ms" for n in GROUPS),
        *(f"at 3s kill p{n}" for n in GROUPS),
        *(f"expect at 3950ms primary m{n} == r{n}" for n in GROUPS),
        "network delay 1ms..12ms",  # so that a request is repeated before its reply arrives
        "end 4s",
    ]
)
CASES = {
    "own-epoch": ("candidacy", MANY),
    "restart-is-no-promotion": (  # c restarts empty, as a primary, while no majority is up
        "expectation",
        """nodes a b c
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
config *: save ""
sentinels s t u
monitor mymaster a quorum 2 down-after 500ms failover-timeout 2s
at 10ms c: REPLICAOF a
at 4s kill c
at 4100ms a: SET k v
at 5s kill t
at 5s kill u
at 5s kill a
at 6s start c
at 8s s: SENTINEL FAILOVER mymaster
expect at 9s b: ROLE contains master
end 9s
""",
    ),
    "persist-vote": (  # u votes for s, crashes, and is asked by t, which has missed that election
        "vote",
        f"""{USUAL}
at 4999ms partition t from {{a,b,c,s}}
at 5s s: SENTINEL FAILOVER mymaster
at 5003ms kill u
at 5004ms t: SENTINEL FAILOVER mymaster
at 5020ms start u
""",
    ),
    "one-vote": (
        "vote",
        f"""{USUAL}
at 4999ms partition t from {{a,b,c,s}}
at 5s s: SENTINEL FAILOVER mymaster
at 5003ms t: SENTINEL FAILOVER mymaster
""",
    ),
    "majority": (
        "leader",
        f"""{GROUP}monitor mymaster a quorum 1 down-after 500ms failover-timeout 2s
at 5s partition {{s,b}} from {{t,u,c}}
at 5s kill a
""",
    ),
    "dead-voters": (
        "leader",
        f"""{GROUP}monitor mymaster a quorum 1 down-after 500ms failover-timeout 2s
at 5s partition {{s,b}} from {{t,u,c}}
at 8s kill a
""",
    ),
    "quorum": (
        "quorum",
        f"""{USUAL}
at 5s partition s from a
""",
    ),
    "tilt": (
        "false-alarm",
        f"""{GROUP}monitor mymaster a quorum 1 down-after 500ms failover-timeout 2s
network delay 20ms..40ms
every 4s from 6020ms until 30s pause s
every 4s from 8500ms until 33s resume s
""",
    ),
    "best-offset": (
        "lost-write",
        f"""{USUAL}load x to a rate 50 mix none
at 4s partition a -> b
at 4500ms heal
at 4500ms power-off a
end 8s
""",
    ),
    "fresh-info": (
        "lost-write",
        f"""{USUAL}load x to a rate 50 mix none
network delay 1ms..9ms
at 4s partition a -> b
at 4500ms heal
at 4500ms power-off a
end 8s
""",
    ),
    "never-promote": (
        "choice",
        f"""{USUAL}config {{b,c}}: replica-priority 0
at 5s kill a
""",
    ),
    "new-epoch": (
        "config-epoch",
        f"""{USUAL}
at 5s s: SENTINEL FAILOVER mymaster
at 10s s: SENTINEL FAILOVER mymaster
""",
    ),
    "turns": (
        "split-vote",
        f"""{USUAL}network delay 50us..200us
at 5s kill a
end 8s
""",
    ),
    "config-order": (  # u has missed the failover, and announces the old primary
        "config-epoch",
        f"""{USUAL}
at 5s partition u from {{a,b,c,s,t}}
at 5100ms kill a
at 9s heal
""",
    ),
    "config-epoch": (
        "config-epoch",
        f"""{USUAL}
at 5s kill a
at 8s kill s
at 9s start s
""",
    ),
    "config-updates": (
        "expectation",
        f"""{USUAL}
at 5s kill a
eventually from 5s within 4s primary mymaster in "b|c"
""",
    ),
    "one-identity": (  # b is known by its IP address, and then announces its name
        "expectation",
        f"""{USUAL}
config b: replica-priority 1
config b: replica-announce-ip {{b.ip}}
at 500ms b: CONFIG SET replica-announce-ip b
at 500ms b: CLIENT KILL TYPE master
at 3s kill a
eventually from 5s within 1s agree mymaster
""",
    ),
    "corrections": (
        "expectation",
        f"""{USUAL}
at 5s kill a
at 8s start a
eventually from 8s within 10s agree mymaster
""",
    ),
}


@pytest.mark.sample(2)
@pytest.mark.parametrize("name", CASES)
def test_a_check_fails_without_the_safeguard(name: str) -> None:
    assert_needed(SENTINELS, name, *CASES[name], SEEDS)


def test_each_has_a_name_a_purpose_and_a_case() -> None:
    assert_complete(SENTINELS, CASES)


@pytest.mark.slow
def test_without_each_prints_the_first_failing_seed_of_each_safeguard(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    updates = next(each for each in SAFEGUARDS if each.name == "config-updates")
    no_change = Safeguard("nothing", "None.", SimSentinelKind, "client", SimSentinelKind.client)
    monkeypatch.setattr(SimSentinelKind, "safeguards", (updates, no_change))
    assert main(["campaign", "--sentinels", "--without-each", "--seeds", "1..3"]) == 1
    header, found, none = capsys.readouterr().out.splitlines()
    assert header.split() == ["safeguard", "seed", "violation"]
    assert re.match(r"config-updates +\d+  \d+\.\d+ [a-z-]+: ", found)
    assert none.split() == "nothing - none in 3 seeds".split()
