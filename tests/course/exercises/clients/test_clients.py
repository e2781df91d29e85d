"""Client exercises: solutions pass, mistakes and cheats fail, and rules agree with the checker."""

from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from pyredis.base.system import IS_LINUX
from pyredis.course.exercises import batch
from pyredis.course.exercises.clients import runs
from pyredis.course.exercises.clients.applications import Conditions, Lock
from pyredis.course.exercises.clients.calls import Call
from pyredis.course.exercises.clients.exercise import Client
from pyredis.course.exercises.clients.session import Session, loaded
from pyredis.course.exercises.exports import Student, Submission
from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.library import CATALOG, all_exercises, find_exercise
from pyredis.course.exercises.marks import Check, load_locally
from pyredis.lab.history.verdicts import linearizable
from pyredis.lab.story.format import dumps, loads
from pyredis.lab.story.summary import summary_text
from pyredis.tools.lab import main
from tests.course.exercises.clients import CORRECT, MISTAKES, Mistake

NAMES = sorted({name for name, _ in CORRECT})


def client(name: str) -> Client:
    exercise = find_exercise(name)
    assert isinstance(exercise, Client)
    return exercise


def only_level(name: str, number: int) -> Client:
    return replace(client(name), level=(client(name).level[number - 1],))


def simulate(name: str, code: str, level: int = 1, seed: int = 1) -> Session:
    exercise = client(name)
    trial = exercise.trial(exercise.level[level - 1], seed)
    with loaded(partial(load_locally, code, "own.py"), trial, runs.addresses(trial)) as modules:
        return runs.simulate(trial, modules)


def problem(body: str, name: str = "client-counter") -> str:
    """Return what is wrong with a client whose functions all have this body."""
    functions = ("increment", "acquire", "release", "read", "write")
    code = f"import lab\nasync def f(*_):\n    {body}\n{' = '.join(functions)} = f"
    finding = simulate(name, code).finding
    assert finding is not None
    return finding.text


def test_each_exercise_has_two_solutions_and_three_mistakes() -> None:
    assert sorted(each.name for each in all_exercises() if each.kind == "client") == NAMES
    for name in NAMES:
        designs = [code for (each, _), code in CORRECT.items() if each == name]
        assert len(designs) >= 2
        assert any("EVAL" not in code for code in designs)  # for the browser
        assert sum(each.exercise == name for each in MISTAKES) >= 3


@pytest.mark.sample(1)
@pytest.mark.parametrize(("name", "design"), CORRECT)
def test_a_solution_passes_each_level(name: str, design: str) -> None:
    for level in range(1, len(client(name).level) + 1):
        assert simulate(name, CORRECT[name, design], level).finding is None


@pytest.mark.sample(2)
@pytest.mark.parametrize("mistake", MISTAKES, ids=lambda each: each.name)
def test_a_mistake_fails_its_level(mistake: Mistake) -> None:
    verdict = grade(only_level(mistake.exercise, mistake.level), mistake.code, explain=False)
    assert mistake.says in verdict["message"]
    assert bool(verdict["hint"]) == mistake.has_hint


def test_each_variant_has_a_run_under_any_secret() -> None:
    exercise = client("client-sentinel")
    level = exercise.level[1]
    trial = exercise.trial(level, 1)
    load = partial(load_locally, CORRECT[exercise.name, "majority"], "own.py")
    with loaded(load, trial, runs.addresses(trial)) as modules:
        search = runs.FaultSearch(exercise, modules)
        for first_seed in range(1, 13):
            seeds = search.seeds(level, first_seed)[: level.runs]
            faults = [search.trial(level, seed).level.faults[-1] for seed in seeds]
            assert faults == list(level.variants)


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", NAMES)
def test_a_client_that_does_nothing_fails(name: str) -> None:
    assert "had not returned" in problem("await lab.sleep(1000)", name)
    assert "own.py, line 3: OSError" in problem("raise OSError", name)
    assert problem("return None", name)
    assert "not written yet" in grade(only_level(name, 1), client(name).template())["message"]


@pytest.mark.parametrize(
    ("body", "says"),
    [
        ("await lab.send(lab.servers[0], 'config', 'set', 'hz', 1)", "CONFIG, which"),
        ("await lab.send(lab.servers[0], 'CLIENT', 'PAUSE', 9)", "CLIENT PAUSE, which"),
        ("await lab.send(lab.servers[0], 'EVAL', 'while true do end', 0)", "an endless loop?"),
        ("await lab.send(lab.servers[0], 'SET', 'k', 'v' * 20_000)", "more than 10,000 bytes"),
        ("await lab.send(lab.servers[0], ['GET', 'k'])", "strings and numbers"),
        ("await lab.send('n1', 'PING')", "'host:port'"),
        ("await lab.send('nowhere:1', 'PING')", "ConnectionError: nowhere:1"),
        ("await lab.send(lab.servers[0], 'BLPOP', 'k', 0)", "TimeoutError"),
        ("return lab.send(lab.servers[0], 'INCR', 'k')", "lacks an 'await'"),
        ("import asyncio; await asyncio.sleep(0)", "not from the module lab"),
        ("import asyncio; await asyncio.sleep(1)", "line 3: RuntimeError: asyncio does not work"),
        ("await lab.sleep(float('nan'))", "a time of nan"),
        ("await lab.load('k')", "has no database"),
        ("await lab._request('send', 'n1:6379', [7], 1.0)", "not a list of words"),
        ("await lab.sleep(0.3); return 1", "this level allows 0.25 s"),
        ("return [1] * 999", "returned '<list>'"),
    ],
)
def test_a_slip_gets_a_plain_message(body: str, says: str) -> None:
    assert says in problem(body)


def test_a_call_that_is_stuck_without_faults_gets_no_hint_on_the_design() -> None:
    session = simulate("client-counter", "import lab\nasync def increment(): await lab.sleep(99)")
    assert session.finding is not None
    assert session.hint == ""


def test_a_holder_that_was_overtaken_is_shown_with_the_first_to_do_so() -> None:
    lock = Lock(
        Conditions(servers=(), is_calm=False, has_pauses=True, faults_end_us=0, grace_us=())
    )
    for token, call_us, return_us in (2, 20, 30), (3, 40, 50), (1, 10, 60):
        call = Call("x", "acquire", (), call_us)
        call.return_us, call.result = return_us, token
        findings = [*lock.check(call)]
    assert [each.result for each in findings[0].calls] == [1, 2]


def test_a_connection_that_was_lost_is_never_replaced_silently() -> None:
    code = """
import lab
known = None
async def increment():
    global known
    try:
        found = await lab.send(lab.servers[0], "CLIENT", "ID", timeout=2)
    except ConnectionError:
        raise ValueError("told")
    assert known in (None, found)
    known = found
    return await lab.send(lab.servers[0], "INCR", "k", timeout=2)
"""
    exercise = only_level("client-counter", 1)
    level = replace(exercise.level[0], faults=("at 3s cut x",), runs=1)
    assert "told" in grade(replace(exercise, level=(level,)), code, explain=False)["message"]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["client-counter", "client-cluster"])
def test_the_rules_agree_with_the_checker_of_linearizability(name: str) -> None:
    wrong = (each for each in MISTAKES if each.exercise == name)
    cases = [(each.code, each.level) for each in wrong if each.says != "had not returned"]
    cases += [(code, 2) for (each, _), code in CORRECT.items() if each == name]
    verdicts = set()
    for code, level in cases:
        session = simulate(name, code, level)
        for operation in session.client_history.operations:
            if operation.f == "increment":
                operation.f, operation.value = "add", 1
        rule = session.finding.rule if session.finding else ""
        holds = rule not in ("at least once", "at most once", "reads are current")
        assert linearizable(session.client_history.operations).holds == holds
        verdicts.add(holds)
    assert verdicts == {True, False}


@pytest.mark.slow
def test_a_failure_is_shrunk_and_has_a_picture() -> None:
    mistake = next(each for each in MISTAKES if each.name == "a retry counts again")
    verdict = grade(only_level(mistake.exercise, 2), mistake.code)
    story = loads(dumps(verdict["stories"][0]))
    assert story["scenario"].count("load ") == 1
    assert 2 <= sum(each["type"] == "fault" for each in story["events"]) <= 3
    assert not story["passed"]
    assert any(bar["marked"] for bar in story["history"]["bars"])
    assert summary_text(story)[-1] == verdict["message"]
    assert any("(no reply in time)" in line for line in verdict["last_calls"])


@pytest.mark.slow
def test_graded_clients_share_nothing_and_cannot_reach_the_simulator(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    files = {
        "right": CORRECT["client-counter", "script"],
        "shares": "import sys\nasync def increment():\n"
        "    sys.n = getattr(sys, 'n', 0) + 1\n    return sys.n",
        "imports": "import pyredis.course.exercises.clients.session",
    }
    for student, code in files.items():
        (tmp_path / f"{student}.py").write_text(code)
    assert main(["grade", "client-counter", str(tmp_path)]) == 0
    rows = {line.split()[0]: line for line in capsys.readouterr().out.splitlines() if line.strip()}
    assert "round trips per call" in rows["right"]
    # The first run has ended at its second call, since two clients had counted to 1.
    assert "returned 2 after only 1 calls" in rows["shares"]
    assert "pyredis" in rows["imports"]


@pytest.mark.slow
@pytest.mark.skipif(not IS_LINUX, reason="only Linux limits memory")
@pytest.mark.parametrize(
    ("command", "says"),
    [
        (("EVAL", "return string.find(('a'):rep(99), ('.-'):rep(20) .. 'b')", 0), "CPU time"),
        (("SETRANGE", "large", 500_000_000, "x"), "grants the server no more memory"),
    ],
)
def test_an_expensive_command_costs_only_the_later_levels(
    command: tuple[object, ...], says: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(batch, "_SERVERS_CPU_S", 3)
    # The first allocation must fail, since filling the memory could exceed the CPU time instead.
    monkeypatch.setattr(batch, "_SERVERS_MEMORY_MB", 400)
    code = f"""
import lab
async def increment():
    try:
        return await lab.send(lab.servers[0], "INCR", "k")
    except OSError:
        await lab.send(lab.servers[0], *{command!r}, timeout=9)
"""
    exercise = client("client-counter")
    exercise = replace(exercise, level=tuple(replace(e, runs=1) for e in exercise.level[:2]))
    seen: list[Check] = []
    grader = batch.FileGrader(exercise, explain=False)
    verdict = grader.grade(Submission(Student("own"), "own.py", code), seen.append).grade
    assert [each["passed"] for each in verdict["checks"]] == [True, False]
    assert seen[0] == verdict["checks"][0]
    assert says in verdict["message"]


@pytest.mark.skipif(not IS_LINUX, reason="real runs need Linux")
@pytest.mark.slow
def test_a_solution_passes_a_failover_of_real_redis(reference_server: str, tmp_path: Path) -> None:
    path = tmp_path / "own.py"
    path.write_text(CORRECT["client-counter", "script"])
    patient = tmp_path / "patient.toml"  # no limit of time that a busy machine could exceed
    text = (CATALOG / "client-counter.toml").read_text("utf-8")
    patient.write_text(text.replace("outage = 3", "outage = 60").replace("end 9s", "end 60s"))
    real = ["--real", "--server", reference_server]
    assert main(["grade", str(patient), str(path), "--seeds", "1", "--level", "4", *real]) == 0
