"""Small random scenarios, such as students write: a group, a few clients, and a few faults."""

from random import Random

_REPLICAS = "nodes n1 n2 n3\nconfig {n2,n3}: replicaof {n1}\nset repl-diskless-sync-delay 0\n"
_GROUPS = (  # the declarations, the target of clients, the first primary, and the other servers
    (_REPLICAS, "primary", "n1", "n2 n3"),
    (
        f"{_REPLICAS}sentinels s1 s2 s3\n"
        "monitor mymaster n1 quorum 2 down-after 1s failover-timeout 2s\n",
        *("mymaster", "n1", "n2 n3 s1 s2 s3"),
    ),
    ("cluster 3 x 2\nset node-timeout 1s\n", "slot 7", "a1", "a2 b1 b2 c1"),
    ("raft 3\n", "primary", "n1", "n2 n3"),
)
_WORK = ("", "", "wait 1 100ms", "register write,read", "counter add", "lock 700ms", "mix lists")
_SETTINGS = ("", "", 'config *: save ""\n', "set appendonly yes\n", "set ha-extensions all\n")
_FAULTS = (  # each with its repair
    ("kill {}", "start {}"),
    ("kill {}", "start {}"),
    ("power-off {}", "start {}"),
    ("pause {}", "resume {}"),
    ("partition {}", "heal"),
    ("partition {{{},w1}}", "heal"),
    ("restart {}", ""),
    ("delay {} -> w1 300ms", "heal"),
)


def random_text(seed: int) -> str:
    """Return the scenario of a seed. Two in five have Sentinels."""
    rng = Random(seed)
    text, target, primary, others = _GROUPS[(0, 1, 2, 1, 3)[seed % 5]]
    is_raft = text.startswith("raft")
    text += "" if is_raft else rng.choice(_SETTINGS)
    for name in ("w1", "w2")[: rng.randint(1, 2)]:
        to = "slot 9000" if name == "w2" and target.startswith("slot") else target
        text += f"load {name} to {to} rate {rng.choice((4, 10))} from 3s {rng.choice(_WORK)}\n"
    for node in (primary, *rng.choices(others.split(), k=rng.randint(0, 2))):
        fault, repair = rng.choice(_FAULTS)
        time_ms = rng.randrange(4000, 6500)
        text += f"at {time_ms}ms {fault.format(node)}\n"
        if repair and rng.random() < 0.6:
            text += f"at {time_ms + rng.randrange(300, 4000)}ms {repair.format(node)}\n"
    if target == "primary" and not is_raft and rng.random() < 0.7:
        text += f"at {rng.randrange(6000, 8000)}ms n2: REPLICAOF NO ONE\n"
    return f"{text}end 13s\n"
