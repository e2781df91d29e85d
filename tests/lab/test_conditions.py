"""Every kind of condition survives the way to text and back, with random values in its fields."""

from collections.abc import Callable
from random import Random
from typing import get_args

import pytest

from pyredis.lab.history.verdicts import GUARANTEES
from pyredis.lab.scenario import conditions as c
from pyredis.lab.scenario import vocabulary
from pyredis.lab.scenario.comparison import ORDERINGS, Comparison
from pyredis.lab.scenario.parser import parse_scenario

SENTINELS = "nodes a b c\nsentinels s\nmonitor g a quorum 1\nload w to g\nat 1s a: PING -> pong"
CLUSTER = "cluster {a,b} {c}"
CLUSTER_ONLY = (c.ClusterAgrees, c.SlotsServed, c.SlotOwner)
TEXTS = ("k", "", "two words", '"', "a\\b", "#1", "==", "in", "->", "x|y", "{t}", "\n", "\udcff")


def number(rng: Random) -> Comparison:
    return Comparison(rng.choice(vocabulary.OPERATORS), rng.choice(["0", "17", "-1.5"]))


def value(rng: Random) -> Comparison:
    operator = rng.choice(vocabulary.OPERATORS)
    return Comparison(operator, "3" if operator in ORDERINGS else rng.choice(TEXTS))


def node_name(rng: Random, names: list[str]) -> Comparison:
    operator = rng.choice(["==", "!=", "in"])
    return Comparison(operator, "|".join(names) if operator == "in" else rng.choice(names))


def count(rng: Random) -> c.Count:
    counter = rng.choice(vocabulary.COUNTERS)
    client = rng.choice(["", "w"]) if counter in vocabulary.CLIENT_COUNTERS else ""
    return c.Count(counter, number(rng), client)


GENERATORS: dict[type, Callable[[Random], c.Condition]] = {
    c.EqualData: lambda rng: c.EqualData(tuple(rng.sample("abc", rng.randint(2, 3)))),
    c.EqualOffsets: lambda rng: c.EqualOffsets(tuple(rng.sample("abc", rng.randint(2, 3)))),
    c.Up: lambda rng: c.Up(rng.choice("abs")),
    c.Down: lambda rng: c.Down(rng.choice("abs")),
    c.LogText: lambda rng: c.LogText(
        "s", Comparison(rng.choice(["contains", "lacks"]), rng.choice(TEXTS))
    ),
    c.CommandReply: lambda rng: c.CommandReply("a", tuple(rng.choices(TEXTS, k=3)), value(rng)),
    c.LabelledReply: lambda rng: c.LabelledReply("pong", value(rng)),
    c.InfoField: lambda rng: c.InfoField(rng.choice("abs"), "server", "run_id", value(rng)),
    c.Count: count,
    c.CheckCount: lambda rng: c.CheckCount(rng.choice(vocabulary.GROUP_CHECKS), number(rng)),
    c.LongestWait: lambda rng: c.LongestWait(
        measure=rng.choice(vocabulary.DURATIONS),
        operator=rng.choice(list(ORDERINGS)),
        limit_us=rng.randrange(7) * 10 ** rng.randrange(9),
        client=rng.choice(["", "w"]),
    ),
    c.Guarantee: lambda rng: c.Guarantee(
        rng.choice(list(GUARANTEES)), is_negated=rng.random() < 0.5
    ),
    c.Settled: lambda rng: c.Settled(),
    c.EventCount: lambda rng: c.EventCount(
        rng.choice(["+odown", "+sdown master", "+switch-master g"]),
        number(rng),
        rng.choice(["", "s"]),
    ),
    c.SentinelsAgree: lambda rng: c.SentinelsAgree("g"),
    c.GroupPrimary: lambda rng: c.GroupPrimary("g", node_name(rng, ["a", "b"])),
    c.ConfigEpoch: lambda rng: c.ConfigEpoch("g", number(rng)),
    c.ClusterAgrees: lambda rng: c.ClusterAgrees(),
    c.SlotsServed: lambda rng: c.SlotsServed(),
    c.SlotOwner: lambda rng: c.SlotOwner(rng.randrange(16384), node_name(rng, ["a", "none"])),
}


def parse(declarations: str, text: str) -> c.Condition:
    return parse_scenario(f"{declarations}\nexpect {text}").expectations[0].condition


@pytest.mark.parametrize("kind", get_args(c.Condition))
def test_a_printed_condition_is_parsed_as_the_same(kind: type) -> None:
    assert kind in GENERATORS, "add the new kind of condition to GENERATORS"
    declarations = CLUSTER if kind in CLUSTER_ONLY else SENTINELS
    for seed in range(40):
        condition = GENERATORS[kind](Random(seed))
        assert isinstance(condition, kind)
        assert parse(declarations, str(condition)) == condition


@pytest.mark.parametrize(
    "text",
    [
        "equal a b",
        "down b",
        "b: PING == PONG",
        "a: REPLICAOF b == OK",
        "a INFO replication master_host == b",
        'primary g in "a|b"',
    ],
)
def test_a_condition_mentions_the_servers_in_its_text(text: str) -> None:
    condition = parse(SENTINELS, text)
    assert c.mentions(condition, "b")
    assert not c.mentions(condition, "c")
