"""Complete runs: determinism, and the effects of a scenario's steps and expectations."""

import os
import subprocess
import sys

import pytest

from compat.environments import conda_environment, own_requirements, python_environment
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.run.simulation import Simulation
from tests.lab.campaigns.replication import random_scenario
from tests.support import ROOT
from tests.support.scenarios import parse_demanding

BASE = """\
nodes a b
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
load w to a rate 20 until 8s mix all
"""
HASHES = (
    "import sys; sys.path.insert(0, sys.argv[1])\n"
    "from tests.lab.campaigns.replication import random_scenario\n"
    "from pyredis.lab.run.simulation import Simulation\n"
    "print([Simulation(random_scenario(n), n).run().trace_hash for n in (3, 4, 5)])\n"
)


def run(text: str, seed: int = 1) -> Outcome:
    return Simulation(parse_demanding(BASE + text), seed).run()


def hashes(python: str, hash_seed: str) -> str:
    done = subprocess.run(
        [python, "-B", "-c", HASHES, ROOT],
        env={**os.environ, "PYTHONHASHSEED": hash_seed},
        capture_output=True,
        text=True,
        timeout=110,
        check=False,
    )
    assert not done.stderr
    return done.stdout.strip()


def here() -> str:
    return str([Simulation(random_scenario(n), n).run().trace_hash for n in (3, 4, 5)])


@pytest.mark.slow
def test_the_same_seed_gives_the_same_run() -> None:
    assert here() == here()
    assert len(set(here().split(","))) == 3


@pytest.mark.slow
def test_the_hash_seed_of_the_interpreter_does_not_matter() -> None:
    assert hashes(sys.executable, "1") == hashes(sys.executable, "2") == here()


@pytest.mark.needs("micromamba")
@pytest.mark.timeout(600)  # The first run installs that Python.
def test_the_version_of_the_interpreter_does_not_matter() -> None:
    python = str(conda_environment("python-3.15", ["python=3.15"]) / "bin" / "python")
    other = python_environment("simulator-3.15", own_requirements(), interpreter=python)
    assert hashes(str(other), "3") == here()


def test_a_run_without_faults_succeeds() -> None:
    outcome = run("expect equal a b\nexpect offsets a b\nexpect full-syncs == 1\nexpect acked > 60")
    assert outcome.succeeded, outcome.violations
    assert outcome.counters["full-syncs"] == 1


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("expect full-syncs == 7", "found '1'"),
        ("expect at 3s b INFO replication role == master", "found 'slave'"),
        ("expect a: GET none == 1", "found '(nil)'"),
        ("expect log a contains nonsense", "no line of a's log contains the text"),
        ("at 13s a: PING -> late\nexpect reply late == 1", "the reply late has not arrived yet"),
        ("expect down a", "a is up"),
        ("eventually from 2s within 1s up a\neventually within 1s down a", "a is up"),
        ("at 9s a: SET x 1\nat 9s pause b\nexpect at 10s equal a b", "digests differ"),
        ("at 5s kill b\nalways from 4s until 6s up b", "b is down"),
        ("at 5s kill b\nexpect at 6s equal a b", "no reply from b"),
        ("at 5s kill b\nexpect at 6s b: GET k != 1", "the server does not reply"),
        ("at 5s kill b\nexpect at 6s b INFO server run_id lacks x", "the server does not reply"),
        ("expect a INFO server no_such_field != 1", "INFO has no such field"),
    ],
)
def test_failed_expectations_report_what_was_found(text: str, reason: str) -> None:
    outcome = run(text + "\nend 12s")
    assert len(outcome.violations) == 1
    violation = outcome.violations[0]
    assert violation.kind == "expectation"
    assert reason in violation.text
    assert violation.line >= 5
    assert f"(line {violation.line})" in str(violation)


def test_every_action_has_its_effect() -> None:
    outcome = run(
        """
        at 2s a/one: SELECT 3 -> selected
        at 2s a/one: SET k {b}
        at 3s cut a
        at 4s partition b
        at 4s a: BLPOP list 0 -> popped
        at 4s a: RPUSH list x
        at 5s heal
        at 5s restart b
        at 6s clock a +1h
        at 6s drift b 100
        at 6s slow-disk b 20ms
        at 6s network delay 5ms..9ms
        at 7s power-off b
        at 8s start b
        at 9s stop b
        at 10s start b
        at 10s pause a
        at 11s resume a
        at 11s kill-child a
        expect reply selected == OK
        expect reply popped == "list x"
        eventually within 20s equal a b
        expect a: GET k == (nil)
        expect lost-writes == 0
        expect unexplained-writes == 0
        expect partial-syncs >= 1
        """
    )
    assert outcome.succeeded, outcome.violations
    assert outcome.scenario.commands[0].actor == "one"


def test_trace_does_not_depend_on_the_sizes_of_objects(monkeypatch: pytest.MonkeyPatch) -> None:
    text = "nodes a\nload w to a until 2s\nat 2s a: INFO memory\nat 2s a: CLIENT LIST\nend 3s"
    hashes = set()
    for size in (40, 80):
        monkeypatch.setattr("pyredis.base.sizes._measure", lambda obj, size=size: size)
        hashes.add(Simulation(parse_demanding(text), 1).run().trace_hash)
    assert len(hashes) == 1


@pytest.mark.parametrize("diskless", ["yes", "no"])
def test_snapshot_does_not_count_toward_the_output_buffer_limit(diskless: str) -> None:
    text = f"""nodes a b
        config a: repl-diskless-sync {diskless}
        config a: repl-diskless-sync-delay 0
        config a: rdbcompression no
        config a: repl-backlog-size 16384
        config a: client-output-buffer-limit replica 20kb 0 0
        network rate 100kb
        network buffer 16kb
        at 1s a: SETRANGE large 200000 x
        at 2s b: REPLICAOF a
        expect equal a b
        expect full-syncs == 1
        end 6s"""
    assert Simulation(parse_demanding(text), 1).run().violations == []
