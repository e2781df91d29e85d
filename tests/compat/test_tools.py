"""Compatibility tooling: classification of a test suite's results, and the command matrix."""

import sys
from pathlib import Path

import pytest

from compat import command_matrix, dropin, programs, suites
from compat.environments import distinct_test


@pytest.mark.parametrize(
    ("there", "here", "reason"),
    [
        ("passed", "passed", suites.BOTH),
        ("passed", "failed", suites.BROKEN),
        ("passed", "skipped", suites.BROKEN),
        ("passed", None, suites.BROKEN),
        ("passed", "skipped: Redis version required < 7.2.0", suites.BROKEN),
        ("passed", "failed: unknown command 'FT.CREATE'", suites.BROKEN),
        ("failed", "passed", suites.ONLY_HERE),
        ("failed: port 1", "failed: port 22", suites.SAME_FAILURE),
        ("failed: one thing", "failed: another", suites.UNEXPLAINED),
        ("failed", "failed: FT.HYBRID is not supported by pyredis", suites.NO_SEARCH),
        ("failed", "failed: URLError", suites.NO_SERVICE),
        ("skipped", "failed", suites.UNEXPLAINED),
        (None, "failed", suites.UNEXPLAINED),
        ("skipped", "skipped", suites.SKIPPED),
        ("skipped", "skipped: Redis version required >= 8.9.0", suites.TOO_NEW),
        ("skipped", "skipped: Redis version required < 7.2.0", suites.TOO_OLD),
    ],
)
def test_each_result_has_one_reason(there: str | None, here: str | None, reason: str) -> None:
    def outcomes(text: str | None) -> dict[str, tuple[str, str]]:
        return {} if text is None else {"test": text.partition(": ")[::2]}

    assert suites.reason_of("test", outcomes(there), outcomes(here)) == reason


@pytest.mark.parametrize(
    ("there", "reason"), [("failed", suites.LISTED), ("passed", suites.BROKEN)]
)
def test_a_listed_failure_is_expected_only_if_redis_fails_too(there: str, reason: str) -> None:
    test = "tests/test_commands.py::TestRedisCommands::test_config_get_for_modules[pool]"
    assert suites.reason_of(test, {test: (there, "")}, {test: ("failed", "why")}) == reason


def test_the_table_counts_the_reasons() -> None:
    cases = {f"test[{number}]": suites.BOTH for number in range(3000)}
    lines = suites.table({"RESP2": cases}).splitlines()
    assert lines[2:4] == ["| pass on both | 3,000 |", f"| {suites.FLAKY} | 0 |"]


@pytest.mark.parametrize(
    ("other", "is_same"),
    [
        ("tests/test_a.py::Test::test_get[pool]", True),
        ("tests/test_a.py::Test::test_get[/asyncio/::[1]]", True),
        ("tests/test_asyncio/test_a.py::Test::test_get[single]", True),
        ("tests/test_b.py::Test::test_get", False),
        ("tests/test_a.py::TestOther::test_get", False),
        ("tests/test_a.py::Test::test_getex", False),
    ],
)
def test_the_variants_of_a_test_are_one_test(other: str, is_same: bool) -> None:
    assert (distinct_test(other) == distinct_test("tests/test_a.py::Test::test_get")) == is_same


@pytest.mark.parametrize(
    ("first", "second", "share"),
    [
        (suites.BOTH, suites.BOTH, "1 of the 1"),
        (suites.BOTH, suites.FLAKY, "1 of the 1"),
        (suites.BOTH, suites.SKIPPED, "1 of the 1"),
        (suites.BOTH, suites.BROKEN, "0 of the 1"),
        (suites.BROKEN, suites.BOTH, "0 of the 1"),
        (suites.ONLY_HERE, suites.SAME_FAILURE, "0 of the 0"),
    ],
)
def test_a_test_counts_once_and_must_pass_in_each_run(first: str, second: str, share: str) -> None:
    runs = {"RESP2": {"a.py::test": first}, "RESP3": {"a.py::test": second}}
    assert suites.share(runs).startswith(f"{share} distinct tests")


def test_one_broken_case_fails_a_test_of_another_project() -> None:
    cases = ["a.py::one[1]", "a.py::one[2]", "a.py::two[1]", "a.py::two[2]"]
    assert dropin.share(cases, broken=cases[:1]).startswith("1 of the 2 distinct tests")


def test_the_matrix_gives_the_state_of_each_command() -> None:
    lines = command_matrix.page().splitlines()
    assert "| GET | done | harness |" in lines
    assert "| ARSET | done | harness |" in lines
    assert "| BGSAVE | done | own tests |" in lines
    assert "| CLUSTER MIGRATESLOTS | missing |  |" in lines
    assert "| ACL HELP | differs: help texts (pyredis has its own) | own tests |" in lines
    for start in ("COPY | differs: COPY of a vector set (", "OBJECT ENCODING | differs: "):
        assert any(line.startswith(f"| {start}") for line in lines), start


def test_the_matrix_has_each_command_under_its_release() -> None:
    sections = {command.name: command.section for command in command_matrix.matrix()}
    assert sections["GET"] == "Redis 7.0 and before"
    assert sections["CLUSTER SLOT-STATS"] == "New in 8.2"
    assert sections["LMOVEM"] == "New in 8.10"
    assert sections["COMMANDLOG GET"] == "Only in Valkey"
    assert not sections.keys() & {"JSON.GET", "CLUSTER WHY"}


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
