"""The reports that follow from lines that Redis 8.8 has logged."""

from typing import Any

import pytest

from pyredis.testbed.logs import LogReader
from pyredis.testbed.probes.hub import Directory

A1, A2 = "ee3a57dfbd78a50d49062ee781057ee35691c6b3", "fbae4b2da62a92fa0979a87a1380a2686d8689af"
NAMES = Directory({"127.236.21.1:21379": "n1", "127.236.21.2:21379": "n2"}, {A1: "a1", A2: "a2"})
N1, N2 = "127.236.21.1 21379", "127.236.21.2 21379"


def read(role: str, *texts: str) -> tuple[list[str], dict[str, Any]]:
    """Return the sentences of the decisions in a log, and the node's last state."""
    reader, sentences, state = LogReader(NAMES), [], {}
    for text in texts:
        for kind, data in reader.reports(f"3698:{role} 26 Dec 2026 21:00:18.945 {text}"):
            if kind == "decision":
                sentences.append(data["text"])
            else:
                state |= data
    return sentences, state


def test_a_sentinel_leads_a_failover() -> None:
    sentences, state = read(
        "X",
        f"# +monitor master mymaster {N1} quorum 2",
        f"# +sdown master mymaster {N1}",
        f"# +odown master mymaster {N1} #quorum 3/2",
        "# +new-epoch 1",
        f"# +try-failover master mymaster {N1}",
        "* Sentinel new configuration saved on disk",
        "# +vote-for-leader fed2f0c095d1cee845f8ea65394e8b3deed307b8 1",
        f"# +elected-leader master mymaster {N1}",
        f"# +promoted-slave slave 127.236.21.2:21379 {N2} @ mymaster {N1}",
        f"# +switch-master mymaster {N1} {N2}",
        f"# +sdown slave 127.236.21.1:21379 {N1} @ mymaster {N2}",
    )
    assert sentences == [
        "marked n1 as down (SDOWN)",
        "reached the quorum of 2 for mymaster (ODOWN)",
        "advanced to epoch 1",
        "started an election to replace n1",
        "voted in epoch 1",
        "became the leader for mymaster",
        "confirmed the promotion of n2",
        "began to send clients to n2 instead of n1",
        "marked n1 as down (SDOWN)",
    ]
    assert [state[key] for key in ("primary", "suspects", "failed")] == ["n2", ["n1"], []]


def test_cluster_nodes_agree_and_elect() -> None:
    sentences, state = read(
        "M",
        f"* Marking node {A1} () as failing (quorum reached).",
        f"* Failover auth granted to {A2} () for epoch 4",
        f"* Clear FAIL state for node {A1} ():replica is reachable again.",
    )
    expected = ["marked a1 as failed (FAIL)", "voted for a2 in epoch 4", "saw a1 answer again"]
    assert (sentences, state["failed"]) == (expected, [])
    sentences, state = read("S", "* Failover election won: I'm the new master.")
    assert (sentences, state["role"]) == (["won the election, and became a primary"], "primary")


@pytest.mark.parametrize(
    ("last", "link"),
    [
        ("* MASTER <-> REPLICA sync started", False),
        ("* MASTER <-> REPLICA sync: Finished with success", True),
        ("* Successful partial resynchronization with master.", True),
        ("* Connection with master lost.", False),
    ],
)
def test_the_link_of_a_replica(last: str, link: bool) -> None:
    _, state = read("S", "* Connecting to MASTER 127.236.21.1:21379", last)
    assert state == {"role": "replica", "primary": "n1", "link": link}
