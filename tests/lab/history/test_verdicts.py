"""The verdicts on histories: against all orders, published verdicts, and examples."""

import itertools
from collections import Counter
from pathlib import Path
from random import Random

import pytest

from pyredis.lab.history.jsonl import parse_history
from pyredis.lab.history.operations import ClientHistory, Operation
from pyredis.lab.history.picture import picture
from pyredis.lab.history.verdicts import linearizable, monotonic_reads, read_your_writes
from tests.lab.history.orders import FUNCTIONS, explains, has_order, random_history


@pytest.mark.parametrize("count", [100, pytest.param(2000, marks=pytest.mark.slow)])
def test_the_verdict_and_the_smallest_set_agree_with_trying_all_orders(count: int) -> None:
    seen: Counter[tuple[str, bool | None]] = Counter()
    for seed in range(count):
        rng = Random(seed)
        kind = rng.choice(list(FUNCTIONS))
        keys = rng.choice(["k", "k", "k", "kl"])
        operations = random_history(rng, kind, rng.randint(4, 6), values=2, keys=keys, faulty=0.6)
        verdict = linearizable(operations)
        seen[kind, verdict.holds] += 1
        answered = [op for op in operations if op.status != "info"]
        assert verdict.holds == has_order(operations, answered), seed
        if not verdict.holds:
            assert not has_order(operations, verdict.culprits), seed
            for spared in verdict.culprits:
                assert has_order(operations, set(verdict.culprits) - {spared}), seed
    assert len(seen) == 6
    assert min(seen.values()) >= count // 50


@pytest.mark.parametrize("kind", FUNCTIONS)
def test_a_correct_object_has_all_guarantees(kind: str) -> None:
    for seed in range(20):
        values = 1000 if seed % 2 and kind == "register" else 3
        operations = random_history(Random(seed), kind, 60, values=values, silent=0.1, faulty=0)
        for check in (linearizable, read_your_writes, monotonic_reads):
            assert check(operations).holds, (seed, check)


@pytest.mark.parametrize("kind", FUNCTIONS)
def test_the_order_in_the_picture_explains_all_replies(kind: str) -> None:
    for seed in range(40):
        history = ClientHistory()
        history.operations += random_history(Random(seed), kind, 12, keys="kl", faulty=0.1)
        verdict = linearizable(history.operations)
        bars = zip(history.operations, picture(history, [verdict])["bars"], strict=True)
        ranks = {op: bar["rank"] for op, bar in bars if bar["rank"]}
        if not verdict.holds:
            assert not ranks, seed
            continue
        assert all(op in ranks for op in history.operations if op.status != "info"), seed
        order = sorted(ranks, key=ranks.__getitem__)
        for key in "kl":
            assert explains([op for op in order if op.key == key]), seed


def has_versions(operations: list[Operation], informer: str) -> bool:
    """Try all orders of the writes for one in which no client reads a version that is older than
    one that it knows from an earlier read or write, as ``informer`` says.
    """
    done = [op for op in operations if op.status == "ok"]
    pairs = [
        (a.value or a.result, b.result)
        for a, b in itertools.product(done, repeat=2)
        if (a.f, b.f, a.process) == (informer, "read", b.process) and a.end < b.call
    ]
    writes = [op for op in operations if op.f == "write"]
    # A write has taken effect when it is acknowledged, or when a read has returned its value.
    ends = {w: min([w.reply, *(r.end for r in done if r.result == w.value)]) for w in writes}
    for order in itertools.permutations(writes):
        versions = [None, *(op.value for op in order)]
        if all(a.call < ends[b] for a, b in itertools.combinations(order, 2)) and all(
            versions.index(known) <= versions.index(read) for known, read in pairs
        ):
            return True
    return False


def test_a_session_guarantee_fails_only_if_no_order_of_the_writes_has_it() -> None:
    failures = 0
    for seed in range(400):
        operations = random_history(Random(seed), "register", 10, clients=2, values=10**9)
        operations = [op for op in operations if op.f != "cas"]
        for check, informer in ((read_your_writes, "write"), (monotonic_reads, "read")):
            if not check(operations).holds:
                failures += 1
                assert not has_versions(operations, informer), (seed, check)
    assert failures > 50


@pytest.mark.slow
def test_histories_of_etcd_get_their_published_verdicts_with_a_tenth_of_the_budget(
    samples: Path,
) -> None:
    paths = sorted(samples.glob("histories/*.jsonl"))
    assert paths, f"{samples} has no histories"
    for path in paths:
        verdict = linearizable(parse_history(path.read_text().splitlines()), steps=3_000_000)
        assert verdict.holds is ("linearizable" in path.name), path.name
        assert "limit" not in verdict.text


def sequence(text: str) -> list[Operation]:
    """Return operations that follow each other, such as "a write 1, b read 1, a write 2 ?"."""
    history = ClientHistory()
    for client, f, number, *silent in map(str.split, text.split(",")):
        value = int(number) or None
        op = history.invoke(client, f, None if f == "read" else value)
        if silent:
            history.give_up(op)
        else:
            history.ok(op, value if f == "read" else None)
    return history.operations


@pytest.mark.parametrize(
    ("text", "culprits", "own_writes", "monotonic"),
    [
        ("a write 1, a write 2, b read 1", ["a: write 2", "b: read -> 1"], True, True),
        ("a write 1, a write 2, a read 1", ["a: write 2", "a: read -> 1"], False, True),
        ("a write 1, a read 0", ["a: write 1", "a: read -> null"], False, True),
        ("a write 1, b read 7", ["b: read -> 7"], True, True),
        ("a write 1 ?, b read 0, b read 1", [], True, True),
        ("a write 1 ?, b read 1, b read 0", ["b: read -> 1", "b: read -> null"], True, False),
        ("a write 1, a read 0, a read 1", ["a: write 1", "a: read -> null"], False, True),
        ("a write 1 ?, a write 2, a read 1", [], True, True),
        ("a write 1, a write 2, b read 2, a write 1, b read 1", [], True, True),
        (
            "a write 1 ?, c write 2 ?, b read 1, b read 2, b read 1",
            ["b: read -> 1", "b: read -> 2", "b: read -> 1"],
            True,
            False,
        ),
        ("a add 1 ?, a add 1, b read 2", [], True, True),
        ("a add 1, b read 2", ["b: read -> 2"], True, True),
        ("a add 1, a add 1, a read 1", ["a: add 1", "a: add 1", "a: read -> 1"], False, True),
        ("a add 1 ?, b read 1, b read 0", ["b: read -> 1", "b: read -> null"], True, False),
        ("a add 2, a read 2, a add -1, a read 1", [], True, True),
        ("a acquire 1, b acquire 2", ["a: acquire 1", "b: acquire 2"], True, True),
        ("a acquire 1, a release 1 ?, b acquire 2", [], True, True),
    ],
)
def test_examples(text: str, culprits: list[str], own_writes: bool, monotonic: bool) -> None:
    operations = sequence(text)
    assert list(map(str, linearizable(operations).culprits)) == culprits
    assert read_your_writes(operations).holds is own_writes
    assert monotonic_reads(operations).holds is monotonic


@pytest.mark.parametrize(
    ("last", "culprits"),
    [("b read 999", ["a: write 1000", "b: read -> 999"]), ("b read 5000", ["b: read -> 5000"])],
)
def test_one_wrong_read_among_two_thousand_operations_is_named(
    last: str, culprits: list[str]
) -> None:
    pairs = "".join(f"a write {n}, b read {n}, " for n in range(1, 1000))
    verdict = linearizable(sequence(f"{pairs}a write 1000, {last}"), steps=1_000_000)
    assert list(map(str, verdict.culprits)) == culprits


def test_a_refused_operation_has_no_effect() -> None:
    history = ClientHistory()
    history.refuse(history.invoke("a", "write", 1), "READONLY")
    assert linearizable(history.operations).holds
    history.ok(history.invoke("a", "read"), 1)
    assert linearizable(history.operations).holds is False


def test_at_its_limit_the_checker_says_only_what_it_knows() -> None:
    operations = sequence(", ".join(f"a write {n}" for n in range(1, 30)) + ", b read 1")
    verdicts = [linearizable(operations, steps=steps) for steps in (100, 3000, 1_000_000)]
    assert [(each.holds, len(each.culprits), "limit" in each.text) for each in verdicts] == [
        (None, 0, True),
        (False, 30, True),
        (False, 2, False),
    ]
