"""Compatibility tooling: classification of a test suite's results, and the command matrix."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from compat import command_matrix, programs, specs, suites
from compat.suites import Verdict
from pyredis.commands.table import command_table


@pytest.mark.parametrize(
    ("there", "here", "where"),
    [
        ("passed", "passed", "same"),
        ("passed", "failed", "broken"),
        ("passed", "skipped", "broken"),
        ("passed", None, "broken"),
        ("passed", "by version", "skipped_here"),
        ("failed", "failed", ""),
        ("failed", "passed", "passed_here_only"),
        ("skipped", "failed", "failed_here_only"),
        ("skipped", "skipped", ""),
        (None, "failed", "failed_here_only"),
    ],
)
def test_each_result_falls_into_one_category(
    there: str | None, here: str | None, where: str
) -> None:
    outcomes = {
        None: {},
        "by version": {"test": ("skipped", "Redis version required < 7.2.0")},
        **{word: {"test": (word, "why")} for word in ("passed", "failed", "skipped")},
    }
    verdict = suites.compare(outcomes[there], outcomes[here])
    counted = {name for name, value in vars(verdict).items() if value}
    assert counted == ({where} if where else set())


def test_verdict_table_counts_the_results() -> None:
    lines = suites.table({"RESP2 sync": Verdict(same=3, broken=[("a", "b")])}).splitlines()
    assert lines[-1] == "| RESP2 sync | 3 | 1 | 0 | 0 | 0 | 0 |"


def test_command_names_are_unique() -> None:
    names = specs.names()
    assert len(names) == len(set(names)) == len({name for name, _ in names})
    assert ("CLIENT NO-TOUCH", "7.2") in names
    assert ("GET", "7.0") in names


def test_every_command_is_listed_with_its_origin() -> None:
    listed = {name for name, _ in specs.names()}
    missing = sorted({entry.spec.name for entry in command_table().all()} - listed)
    assert not missing, (
        f"Add {', '.join(missing)} to compat/redis-commands.txt: under the release of Redis that "
        'has it, or else under "Valkey".'
    )


def test_new_commands_have_the_version_of_their_spec() -> None:
    since = {entry.spec.name: entry.spec.since for entry in command_table().all()}
    for name, version in specs.names():
        if name in since and version not in ("7.0", "Valkey"):
            hint = f'compat/redis-commands.txt has {name} in {version}: write since="{version}.0"'
            assert since[name].startswith(f"{version}."), hint


def test_the_matrix_gives_the_state_of_each_command() -> None:
    lines = command_matrix.page().splitlines()
    assert "| GET | done | harness |" in lines
    assert "| ARSET | done | harness |" in lines
    assert "| BGSAVE | done | own tests |" in lines
    assert "| CLUSTER MIGRATESLOTS | missing |  |" in lines
    assert "| ACL HELP | differs: help texts (pyredis has its own) | own tests |" in lines
    for start in ("COPY | differs: COPY of a vector set (", "OBJECT ENCODING | differs: "):
        assert any(line.startswith(f"| {start}") for line in lines), start


def test_every_program_has_its_job() -> None:
    assert {program.script for program in programs.PROGRAMS.values()} <= {
        path.name for path in programs.JOBS.iterdir() if path.suffix in (".py", ".js")
    }


@pytest.mark.unix("process groups")
@pytest.mark.parametrize(
    ("script", "succeeded", "said"),
    [
        ("import os; print(os.environ['REDIS_PORT'])", True, "7"),
        ("raise SystemExit('wrong')", False, "wrong"),
        ("print('begun', flush=True); __import__('signal').pause()", False, "cut off"),
    ],
)
def test_job_result_is_reported(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, script: str, succeeded: bool, said: str
) -> None:
    job = tmp_path / "job.py"
    job.write_text(script)
    monkeypatch.setattr(programs, "command_of", lambda _: ([sys.executable, str(job)], {}))
    monkeypatch.setattr(programs, "JOB_S", 1 if said == "cut off" else 60)
    found, output = programs.job(programs.PROGRAMS["rq"], 7)
    assert found is succeeded
    assert said in output
