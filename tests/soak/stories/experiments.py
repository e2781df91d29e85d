"""Random experiments, made of the lines that the sandbox's menus and switches write."""

from itertools import product
from random import Random

from pyredis.lab.web import editing

_SETTINGS = list(product(("redis", "pyredis"), ("none", "snapshots", "aof")))
_GROUPS = (  # the kind, its sizes, the client's target, the first primary, and its replica
    ("sentinels", {"replicas": 2, "sentinels": 3}, "mymaster", "n1", "n2"),
    ("replication", {"replicas": 2}, "primary", "n1", "n2"),
    ("cluster", {"shards": 3, "replicas": 1}, "slot 7", "a1", "a2"),
    ("sentinels", {"replicas": 1, "sentinels": 1}, "mymaster", "n1", "n2"),
    ("replication", {"replicas": 0}, "primary", "n1", "n1"),
)
_FAULTS = (  # each with its repairs
    ("kill {0}", "start {0}"),
    ("kill {0}", "erase {0}", "start {0}"),
    ("power-off {0}", "start {0}"),
    ("power-off {0}", "start {0}"),
    ("partition {{{0},w1}}", "heal"),
    ("partition {{{0},w1}}", "heal"),
    ("partition {0} from {1}", "kill {0}", "start {0}", "heal"),
    ("pause {0}", "resume {0}"),
    ("{0}: SAVE", "kill {0}", "start {0}"),
    ("{0}: FLUSHALL",),
)
_PROMOTION = ("partition {{{0},w1}}", "{1}: REPLICAOF NO ONE", "heal", "{0}: REPLICAOF {1}")


def random_experiment(seed: int) -> str:
    """Return the scenario of a seed. Any 30 successive seeds have each group with each setting."""
    rng = Random(seed)
    kind, sizes, target, primary, replica = _GROUPS[seed % len(_GROUPS)]
    defaults, persistence = _SETTINGS[seed % len(_SETTINGS)]
    text = editing.new_group(kind, sizes).replace("end 20s\n", "")
    text = editing.choose(editing.choose(text, "defaults", defaults), "persistence", persistence)
    text += f"set aof-load-corrupt-tail-max-size 65536\nload w1 to {target} rate 10 from 3s\n"
    faults = [steps for steps in _FAULTS if primary != replica or "partition" not in steps[0]]
    if kind == "replication" and primary != replica:
        faults += [_PROMOTION] * 3
    time_ms = 4000
    for victim in (primary, rng.choice((primary, replica)))[: rng.randint(1, 2)]:
        other = replica if victim == primary else primary
        steps = rng.choice(faults)
        for step in steps if rng.random() < 0.85 else steps[:-1]:
            time_ms += rng.choice((200, 500, 1500, 4500)) + rng.randrange(100)
            text += f"at {time_ms}ms {step.format(victim, other)}\n"
    # Sentinels take up to 20 s to demote an old primary.
    tail_ms = rng.choice((3000, 20_000)) if kind == "sentinels" else 3000
    return f"{text}end {time_ms + tail_ms}ms\n"
