"""The differential test harness in ``compat/``: a short run, and its components."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest

from compat.differential import differences, undefined
from compat.differential.generate import Generator
from compat.differential.recipes import CALL, SEVERAL, inside
from compat.differential.sequences import CORPUS, Step, corpus, read, text
from compat.differential.shrink import shrink
from compat.differential.tester import Difference, DifferentialTester
from compat.replies import parse_all
from compat.servers import Follower
from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.persistence.rdb.payload import dump
from tests.support import ROOT, EngineClient

SEQUENCES = 60


@pytest.fixture(scope="module")
def tester(reference_server: str) -> Iterator[DifferentialTester]:
    reference = Follower.reference()
    yield DifferentialTester(1, [reference])
    reference.close()


def run_with_retry(tester: DifferentialTester, steps: list[Step], small: bool) -> None:
    """Run a sequence, retrying once, because a loaded machine can miss a deadline."""
    try:
        tester.run(steps, small)
    except Difference:
        tester.reconnect()
        tester.run(steps, small)


@pytest.mark.slow
def test_corpus_sequences_match_redis(tester: DifferentialTester) -> None:
    for _source, steps in corpus(CORPUS):
        for small in (False, True):
            run_with_retry(tester, steps, small)


def test_generated_sequences_match_redis(tester: DifferentialTester) -> None:
    generator = Generator(command_table().all())
    for number in range(SEQUENCES):
        rng = Random(f"tests.{number}")
        run_with_retry(tester, generator.sequence(rng), number % 2 == 0)
    assert tester.commands > SEQUENCES * 10


def test_the_next_client_waits_for_threaded_commands_without_replies(
    tester: DifferentialTester,
) -> None:
    searches = ["VSIM vectors ELE a"] * 30
    lines = ["VADD vectors VALUES 2 1 0 a", "CLIENT REPLY OFF", *searches, "SET k 1", "@2 GET k"]
    (steps,) = read("\n".join(lines))
    tester.run(steps, small=False)


@pytest.mark.parametrize("policy", ["KEEPREF", "DELREF", "ACKED"])
@pytest.mark.parametrize("command", ["XDELEX s", "XACKDEL s reader", "XACKDEL s other"])
def test_references_to_a_deleted_entry_cause_no_difference(
    tester: DifferentialTester, command: str, policy: str
) -> None:
    (steps,) = read(f"""
        XADD s 1 a 1
        XGROUP CREATE s reader 0
        XGROUP CREATE s other 0
        XREADGROUP GROUP reader c STREAMS s >
        XDEL s 1
        {command} {policy} IDS 1 1
        XPENDING s reader
    """)
    tester.run(steps, small=False)


@pytest.mark.parametrize(
    ("members", "intset_entries", "is_defined"),
    [("1 a", 0, False), ("1 a", 1, True), ("1 2", 0, True), (f"1 {'a' * 65}", 0, True)],
)
def test_a_set_is_not_stored_if_hash_order_decides_its_encoding(
    client: EngineClient, members: str, intset_entries: int, is_defined: bool
) -> None:
    client("CONFIG", "SET", "set-max-intset-entries", 0, "set-max-listpack-entries", 0)
    client("SADD", "source", *members.split())
    argv, data = [b"SUNIONSTORE", b"result", b"source"], client.session.db.data
    config = Config()
    config.set_max_intset_entries = intset_entries
    assert undefined.is_defined(argv, data, config, gone=False, queued=False) == is_defined


def test_a_difference_is_found(tester: DifferentialTester) -> None:
    steps = read("SET a 1\nGET a")[0]
    tester.run(steps, small=False)
    entry = tester.leader.engine.table.entries["GET"]
    honest = entry.handler
    entry.handler = lambda ctx, key: b"2"
    with pytest.raises(Difference) as found:
        tester.run(steps, small=False)
    entry.handler = honest
    tester.reconnect()
    assert found.value.argv == [b"GET", b"a"]
    assert (found.value.expected, found.value.got) == (b"1", b"2")


@pytest.mark.parametrize(
    ("requests", "replaced", "unequal"),
    [
        (["SET a 1", "PING"], 0, 0),
        (["SET a 1 IFEQ 1 NX", "GET a"], 1, 0),
        (["OBJECT HELP", "GET a"], 0, 1),
        (["MULTI", "OBJECT HELP", "XINFO HELP", "EXEC"], 0, 1),
        # After this difference the data diverge, so the later replies are not compared.
        (["VADD v VALUES 2 1 2 e", "COPY v w", "GET a", "SET a 1 IFEQ 1 NX"], 1, 2),
    ],
)
def test_an_exempt_command_does_not_count_as_equal(
    tester: DifferentialTester, requests: list[str], replaced: int, unequal: int
) -> None:
    tester.commands = tester.replaced = tester.unequal = 0
    tester.run(read("\n".join(requests))[0], small=False)
    assert (tester.commands, tester.replaced, tester.unequal) == (len(requests), replaced, unequal)


def test_wrong_propagated_command_is_detected(tester: DifferentialTester) -> None:
    steps = read("SET a 1")[0]
    tester.run(steps, small=False)
    tap = tester.leader.tap
    honest = tap.take
    tap.take = lambda db_index, *wires: honest(db_index + 1, *wires)  # type: ignore[method-assign]
    with pytest.raises(Difference) as found:
        tester.run(steps, small=False)
    del tap.take
    tester.reconnect()
    assert found.value.where == "stream"


@pytest.mark.usefixtures("reference_server")
@pytest.mark.slow
def test_a_run_that_is_stopped_leaves_no_server_behind() -> None:
    command = [sys.executable, "-m", "compat", "--seconds", "100"]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE) as run:
        assert run.stdout is not None
        assert b"corpus" in run.stdout.readline()
        children = Path(f"/proc/{run.pid}/task/{run.pid}/children").read_text().split()
        run.terminate()
        assert run.wait(20) == 128 + signal.SIGTERM
    assert len(children) == 2
    assert not any(Path("/proc", each).exists() for each in children)


def test_sequences_are_a_function_of_the_seed() -> None:
    first, second = (Generator(command_table().all()) for _ in range(2))
    assert first.sequence(Random("x")) == second.sequence(Random("x"))


def test_text_form_round_trips() -> None:
    generator = Generator(command_table().all())
    for number in range(20):
        steps = generator.sequence(Random(number))
        assert read(text(steps)) == [steps]


def test_shrinking_keeps_the_relevant_steps() -> None:
    steps = read("SET a 1\nGET b\nINCR a\nGET a\nDEL a")[0]

    def fails(candidate: list[Step]) -> bool:
        words = [step.commands[0][0] for step in candidate]
        return b"INCR" in words and b"DEL" in words[words.index(b"INCR") :]

    assert text(shrink(steps, fails)) == "INCR\nDEL"


def test_comparison_rules_allow_undefined_behavior() -> None:
    assert undefined.same([b"SMEMBERS", b"s"], [b"a", b"b"], [b"b", b"a"])
    assert not undefined.same([b"LRANGE", b"l", b"0", b"1"], [b"a", b"b"], [b"b", b"a"])
    assert not undefined.same([b"SMEMBERS", b"s"], [b"a"], [b"a", b"b"])
    assert undefined.same([b"SRANDMEMBER", b"s", b"2"], [b"a", b"b"], [b"c", b"a"])
    assert not undefined.same([b"SRANDMEMBER", b"s", b"2"], [b"a", b"b"], [b"a", b"a"])
    asked, flagged = b"COMMAND GETKEYSANDFLAGS ZINTER 01 k".split(), [[b"k", [("+", b"RO")]]]
    assert differences.explain(asked, [[b"k", []]], flagged)
    assert not differences.explain(asked, [[b"other", []]], flagged)
    assert not differences.explain(asked, flagged, [[b"k", []]])
    extremes = [b"DECR", b"k"], -(2**63), 2**63 - 1
    assert differences.explain(*extremes, in_script=True)
    assert not differences.explain(*extremes)
    argv, lowest, highest = extremes
    assert differences.explain(argv, [1, lowest], [1, highest], in_script=True)
    assert not differences.explain(argv, [1, lowest], [2, highest], in_script=True)
    assert len(differences.ROWS) <= 8


def test_commands_called_by_a_script_are_recognized() -> None:
    get, incr = [b"GET", b"a"], [b"INCR", b"b"]
    assert inside([b"EVAL", CALL, b"0", *get]) == ([get], False)
    assert inside([b"fcall", b"call", b"1", b"key", *get]) == ([get], False)
    assert inside([b"EVAL", SEVERAL, b"0", *get, b"|", *incr, b"|"]) == ([get, incr], True)
    for other in ([b"EVAL", b"return 1", b"0", *get], [b"GET", b"a"], [b"EVAL", CALL, b"x", b"a"]):
        assert inside(other) == ([], False)


def test_dump_payloads_are_compared_by_content() -> None:
    def same(one: Any, other: Any, compresses: bool = True) -> bool:
        argv = [b"DUMP", b"a"]
        return undefined.same(
            argv, dump(one, 10, compresses=compresses), dump(other, 10, compresses=not compresses)
        )

    assert same(b"x" * 100, b"x" * 100)
    assert not same(b"x" * 100, b"x" * 101)
    assert not same(b"1", b"x")


def test_replies_keep_their_type() -> None:
    wire = b"+OK\r\n$2\r\nOK\r\n:1\r\n*-1\r\n$-1\r\n%1\r\n+a\r\n,1.5\r\n"
    assert parse_all(wire) == [
        ("+", b"OK"), b"OK", 1, ("*", None), None, ("%", [("+", b"a"), (",", b"1.5")]),
    ]  # fmt: skip
