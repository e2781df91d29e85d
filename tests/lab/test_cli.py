"""The command line of ``pyredis lab``: output, exit status and error messages."""

from __future__ import annotations

import sys
from pathlib import Path

import msgpack
import pytest

from pyredis.lab.run.kinds import DeploymentKind
from pyredis.lab.run.report import MIN_SEEDS
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.lab.world.trace import Trace, read_trace
from pyredis.tools.cli import main as pyredis
from pyredis.tools.lab import SHIPPED, main

IS_FOLDER = "Permission denied" if sys.platform == "win32" else "Is a directory"
GOOD = "title Two of them\nnodes a b\nconfig b: replicaof {a}\nload w to a until 3s\nend 4s\n"
BAD = GOOD + "at 2s kill b\nat 2s cut a\nexpect up b\n"


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "good.txt").write_text(GOOD)
    (tmp_path / "bad.txt").write_text(BAD)
    return tmp_path


def test_a_file_cannot_control_the_terminal(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file, trace, story = (str(folder / name) for name in ("s.txt", "t.lab", "s.json"))
    Path(file).write_text('nodes a\nat 0s a: "\\x1b[2J\\xc2\\x9b\\xff"\nend 1ms')
    main(["run", file, "--verbose", "--trace", trace, "--story", story])
    Path(story).write_text(Path(story).read_text().replace("[2J", "\\u001b\\r"))
    main(["show", trace])
    main(["explain", story])
    output = "".join(capsys.readouterr())
    assert "\\x1b[2J" in output
    assert output.replace("\n", "").isprintable()
    # Not even in a comment: it could hide a line from someone who reads the file before --trust.
    Path(file).write_text("nodes a # \x1b[2K\nend 1ms")
    assert main(["run", file]) == 2
    assert "line 1: expected no control characters" in capsys.readouterr().err


def test_a_lesson_cannot_control_the_terminal(
    folder: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    (folder / "lessons").mkdir()
    text = "# A \x1b[2J title\n\nA \x1b[2J summary.\n\n## A \x1b[2J part\n\nSome `\x9b` text.\n"
    (folder / "lessons/99-own.md").write_text(text, "utf-8")
    monkeypatch.setenv("PYREDIS_COURSE", str(folder))
    assert main(["lessons"]) == main(["lesson", "own"]) == 0
    output = "".join(capsys.readouterr())
    assert "A \\x1b[2J part" in output
    assert output.replace("\n", "").isprintable()


def test_an_exercise_cannot_control_the_terminal(
    folder: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(folder)
    text = 'kind="configure"\ntitle="@"\ntask="@"\nsettings=["appendonly no"]\nsetup="nodes a"\n'
    text += '[[case]]\nname="@"\nhint="@"\nseeds=[1]\nscenario="expect down a\\nend 1ms"\n'
    Path("own.toml").write_text(text.replace("@", "\\u001b[2J"))
    Path("own.txt").write_text("appendonly no")
    assert (main(["start", "own.toml"]), main(["grade", "own.toml", "own.txt"])) == (0, 1)
    output = "".join(capsys.readouterr())
    assert "Hint: \\x1b[2J" in output
    assert output.replace("\n", "").isprintable()
    Path("own.toml").write_text(f"{text}points=-1")
    assert main(["start", "own.toml"]) == 2


def test_a_run_that_outlasts_its_end_reports_its_length(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "late.txt").write_text("title T\nnodes a\nexpect at 2s up a\nend 1s")
    assert main(["run", f"{tmp_path}/late.txt"]) == 0
    assert capsys.readouterr().out.startswith("T: seed 1, 2 s")


def test_run_prints_the_result(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["run", f"{folder}/good.txt", "--seed", "3", "--details"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == "Two of them: seed 3, 4 s"
    assert lines[1].startswith("  no expectations; ")
    assert lines[2].startswith("  full-syncs 1")
    assert lines[3].startswith("  trace ")
    (folder / "expects.txt").write_text("nodes a\nexpect up a\nend 1s")
    assert main(["run", f"{folder}/expects.txt"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[1].startswith("  passed; the expectations hold")
    assert lines[2:4] == ["", "What happened"]
    assert main(["run", f"{folder}/good.txt", "--quiet"]) == 0
    assert capsys.readouterr().out == ""
    assert main(["run", f"{folder}/bad.txt", "--quiet"]) == 1
    out = capsys.readouterr().out
    assert "FAILED at 4.000000 expectation (line 8): expect up b: b is down" in out
    assert main(["run", f"{folder}/bad.txt", "--verbose"]) == 1
    assert "fault    kill b" in capsys.readouterr().out


def test_a_refused_command_is_reported(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (folder / "typo.txt").write_text(f"{GOOD}at 1s a: SET k\nat 2s a: GET k\n")
    assert main(["run", f"{folder}/typo.txt"]) == 0
    out = capsys.readouterr().out
    refusal = "ERR wrong number of arguments for 'set' command"
    assert [line for line in out.splitlines() if "refused" in line] == [
        next(line for line in out.splitlines() if f"a: SET k: {refusal}" in line)
    ]


def test_several_seeds_run_in_worker_processes(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["run", f"{folder}/good.txt", "--seeds", "1..3"]) == 0
    assert capsys.readouterr().out == "3 seeds, 0 failed\n"
    assert main(["run", f"{folder}/bad.txt", "--seeds", "1..2", "--jobs", "2"]) == 1
    out = capsys.readouterr().out
    assert "seed 1 FAILED" in out
    assert "2 seeds, 2 failed" in out


def test_traces_are_saved_shown_and_replayed(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    trace = f"{folder}/t.lab"
    assert main(["run", f"{folder}/bad.txt", "--trace", trace]) == 1
    capsys.readouterr()
    assert main(["show", trace, "--kind", "fault", "--until", "2.5s"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0].startswith("# ")
    assert [line.split()[1:] for line in lines[1:]] == [
        ["fault", "kill", "b"],
        ["fault", "cut", "a"],
    ]
    assert main(["show", trace, "--node", "b", "--kind", "down,log"]) == 0
    assert "down     b killed" in capsys.readouterr().out
    assert main(["replay", trace]) == 0
    assert "identical" in capsys.readouterr().out


def test_replay_shows_the_first_difference(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = folder / "t.lab"
    trace = Trace(keep=True)
    trace.add(0, "up", "z", 1)
    path.write_bytes(trace.encode(source="good.txt", seed=1, scenario=GOOD))
    assert main(["replay", str(path)]) == 1
    out = capsys.readouterr().out
    assert "the runs differ at event 0" in out
    assert "recorded     0.000000 up       z 1" in out
    assert "replayed     0.000000 up       a 1" in out


def test_shrink_writes_a_scenario(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    small = folder / "small.txt"
    assert main(["shrink", f"{folder}/bad.txt", "-o", str(small)]) == 0
    assert "1 node, 0 clients and 1 step are left" in capsys.readouterr().out
    assert main(["run", str(small), "--seed", "1", "--quiet"]) == 1
    capsys.readouterr()
    assert main(["shrink", f"{folder}/bad.txt"]) == 0
    assert "at 2s kill b\n" in capsys.readouterr().out
    assert main(["shrink", f"{folder}/good.txt"]) == 2
    assert "nothing to shrink" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["run", "no-such-file"], "cannot read no-such-file"),
        (["show", "no-such-file"], "cannot read no-such-file"),
        (["replay", "good.txt"], "not a trace"),
        (["run", "wrong.txt"], "wrong.txt, line 1: expected one of title"),
        (["run", "latin.txt"], "latin.txt, line 2: not valid UTF-8"),
        (["run", "."], f"cannot read .: {IS_FOLDER}"),
        (["run", ""], f"cannot read '': {IS_FOLDER}"),
        (["show", "bare.lab"], "bare.lab: the header has no source"),
        (["show", "newer.lab"], "newer.lab: unsupported trace version 2, expected 1"),
        (["show", "odd.lab"], "odd.lab: corrupt trace"),
        (["replay", "real.lab"], "real.lab: a run on real processes cannot be repeated"),
        (["run", "good.txt", "--trace", "none/t.lab"], f"cannot write {Path('none/t.lab')}"),
    ],
)
def test_invalid_files_are_reported(
    folder: Path,
    arguments: list[str],
    message: str,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(folder)
    (folder / "wrong.txt").write_text("hello world\n")
    (folder / "latin.txt").write_bytes(b"nodes a\ntitle \xe4\n")
    (folder / "bare.lab").write_bytes(Trace(keep=True).encode())
    header = {"source": "x", "seed": 1, "scenario": GOOD}
    (folder / "real.lab").write_bytes(Trace(keep=True).encode(**header, real=True))
    (folder / "newer.lab").write_bytes(msgpack.packb({"pyredis-trace": 2}))
    (folder / "odd.lab").write_bytes(msgpack.packb({"pyredis-trace": 1}) + b"\x05")
    assert main(arguments) == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["run", "x", "--seed", "-1"], "--seed: expected a number up to 18446744073709551615"),
        (["run", "x", "--seed", "18446744073709551616"], "--seed: expected a number up to"),
        (["run", "x", "--seeds", "many"], "--seeds: expected a range such as 1..100"),
        (["run", "x", "--seeds", "2..1"], "--seeds: expected the smaller number first"),
        (["campaign", "--seeds", "1..99999999"], "--seeds: expected at most 10000000 seeds"),
        (["campaign", "--jobs", "0"], "--jobs: expected a positive integer"),
        (["campaign", "--sentinels", "--cluster"], "--cluster: not allowed with"),
        (["shrink", "x", "--runs", "-3"], "--runs: expected a positive integer"),
    ],
)
def test_invalid_arguments_are_reported(
    arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as caught:
        main(arguments)
    assert caught.value.code == 2
    assert f"argument {message}" in capsys.readouterr().err


def test_a_byte_order_mark_is_accepted(folder: Path) -> None:
    (folder / "bom.txt").write_text(GOOD, "utf-8-sig")
    assert main(["run", f"{folder}/bom.txt", "--quiet"]) == 0


@pytest.mark.slow
def test_campaigns(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["campaign", "--seeds", "1..4"]) == 0
    assert capsys.readouterr().out.endswith("\n4 seeds, 0 failed\n")
    assert main(["campaign", "--seeds", "7..7", "--show"]) == 0
    assert "title campaign 7\nnodes" in capsys.readouterr().out
    # Regression seeds: a replica acknowledges a write and loses power before the primary notices;
    # a server is killed while everysec delays its AOF writes behind a slow fsync.
    assert all(
        outcome.succeeded
        for seed in (11824, 53657, 56351)
        for outcome in Runner().run_campaign([seed])
    )
    first = [outcome.trace_hash for outcome in Runner().run_campaign(range(21, 24))]
    assert first == [outcome.trace_hash for outcome in Runner().run_campaign(range(21, 24))]


def test_a_campaign_fails_if_a_check_hardly_applies(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    idle = parse_scenario("nodes a\nend 100ms")
    monkeypatch.setattr(DeploymentKind, "random_scenario", lambda kind, seed: idle)
    assert main(["campaign", "--seeds", f"1..{MIN_SEEDS}"]) == 1
    printed = capsys.readouterr()
    *tables, verdict, total = printed.out.splitlines()
    assert ["down", "100.0%", str(MIN_SEEDS)] in [line.split() for line in tables]
    assert verdict.startswith("FAILED: these checks applied in less than 5% of the seeds: equal")
    assert total == f"{MIN_SEEDS} seeds, 0 failed"
    assert printed.err.endswith(" ms per seed\n")


def test_the_lab_is_part_of_the_pyredis_command(capsys: pytest.CaptureFixture[str]) -> None:
    assert pyredis(["lab", "list"]) == 0
    out = capsys.readouterr().out
    assert all(path.stem in out for path in SHIPPED.glob("*.txt"))


@pytest.mark.parametrize(
    ("text", "arguments", "message"),
    [
        ("nodes a\nconfig a: maxmemry 1\n", [], "s.txt, line 2: maxmemry 1: Bad directive"),
        ("nodes a\nconfig a: maxmemry 1\n", ["--seeds", "1..40", "--jobs", "2"], "line 2: maxm"),
        ("nodes a b\nconfig b: replicaof {z}\n", [], "line 2: expected one of {a}, {b}, found 'z'"),
        (GOOD, ["--keep", "x"], "require --real"),
        (GOOD, ["--seeds", "1..2", "--trace", "x"], "cannot be combined"),
    ],
)
def test_invalid_scenarios_and_options_are_reported(
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    text: str,
    arguments: list[str],
    message: str,
) -> None:
    (tmp_path / "s.txt").write_text(text)
    assert main(["run", f"{tmp_path}/s.txt", *arguments]) == 2
    assert message in capsys.readouterr().err


def test_plain_replication_has_no_safeguards_to_disable(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["campaign", "--without-each"]) == 2
    assert "--without-each requires --sentinels or --cluster" in capsys.readouterr().err


def test_probable_mistakes_cause_warnings(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "s.txt"
    path.write_text(
        "nodes a\nevery 1s until 2s a: SETT x 1\nat 1s a: client id\nat 3s kill a\nend 2s\n"
    )
    assert main(["run", str(path)]) == 0
    assert capsys.readouterr().err.splitlines() == [
        f"{path}, line 2: unknown command SETT",
        f"{path}, line 4: this step is after the end of the run (2s)",
    ]


def test_a_step_runs_if_an_expectation_prolongs_the_run(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "s.txt"
    path.write_text("nodes a\nalways until 3s up a\nat 2s kill a\nend 1s\n")
    assert main(["run", str(path), "--no-causes"]) == 1
    assert capsys.readouterr().err == ""


def test_steps_without_effect_are_listed(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "s.txt"
    path.write_text(
        "nodes a\nconfig a: requirepass x\nload w to a until 2s\nat 2s kill a\nat 3s a: PING\n"
    )
    assert main(["run", str(path)]) == 1
    out = capsys.readouterr().out
    assert "  refused at 3s a: PING: a is down\n" in out
    problem = "none of the 10 writes of w was acknowledged; error replies: NOAUTH"
    assert f"  FAILED at 13.000000 client: {problem}" in out
    path.write_text(path.read_text() + "at 4s kill a\nexpect acked of w == 0\n")
    assert main(["run", str(path)]) == 0
    assert "  no effect at 4s: kill a: a is down\n" in capsys.readouterr().out


def test_show_names_unknown_kinds(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["run", f"{folder}/good.txt", "--quiet", "--trace", f"{folder}/t.lab"]) == 0
    assert main(["show", f"{folder}/t.lab", "--kind", "fault,lgo,up"]) == 0
    assert "no events of kind fault, lgo; the trace has: ack, data, " in capsys.readouterr().err


def test_a_refused_shutdown_is_listed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "s.txt"
    path.write_text("nodes a\nconfig a: requirepass x\nat 2s stop a\nend 3s\n")
    assert main(["run", str(path)]) == 0
    assert "  refused at 2s a: SHUTDOWN: (error) NOAUTH" in capsys.readouterr().out


def test_replay_shows_a_difference_late_in_a_message(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    text = f"nodes a b\nconfig b: replicaof {{a}}\nat 8s a: SET k {'x' * 300}old\nend 9s"
    trace = Trace(keep=True)
    Runner().run(parse_scenario(text), 1, trace)
    changed = Trace(keep=True)
    for *fields, last in read_trace(trace.encode())[1]:
        changed.add(*fields, last.replace(b"xold", b"xnew") if fields[1] == "data" else last)
    (tmp_path / "t.lab").write_bytes(changed.encode(source="s", seed=1, scenario=text))
    assert main(["replay", str(tmp_path / "t.lab")]) == 1
    _, recorded, replayed = capsys.readouterr().out.splitlines()
    assert ("xnew" in recorded, "xold" in replayed) == (True, True)
