"""The command line of ``pyredis lab``: output, exit status and error messages."""

import re
import sys
from pathlib import Path

import pytest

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
    file, story = str(folder / "s.txt"), str(folder / "s.json")
    Path(file).write_text('nodes a\nat 0s a: "\\x1b[2J\\xc2\\x9b\\xff"\nend 1ms')
    main(["run", file, "--verbose", "--story", story])
    Path(story).write_text(Path(story).read_text().replace("[2J", "\\u001b\\r"))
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
    assert main(["list", "lessons"]) == main(["lesson", "own"]) == 0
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
    assert main(["hunt", f"{folder}/good.txt", "--seeds", "1..3"]) == 0
    assert capsys.readouterr().out == "3 seeds, 0 failed\n"
    assert main(["hunt", f"{folder}/bad.txt", "--seeds", "1..2", "--jobs", "2"]) == 1
    out = capsys.readouterr().out
    assert "seed 1 FAILED" in out
    assert "2 seeds, 2 failed" in out


def test_a_failing_seed_is_shrunk(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    small = folder / "small.txt"
    assert main(["hunt", f"{folder}/bad.txt", "--seeds", "1", "-o", str(small)]) == 1
    assert "    nodes b\n    at 2s kill b\n    expect up b\n" in capsys.readouterr().out
    assert main(["run", str(small), "--seed", "1", "--quiet"]) == 1


def test_there_are_at_most_twelve_commands(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["--help"])
    assert 0 < len(re.findall(r"(?m)^    [a-z]+ ", capsys.readouterr().out)) <= 12


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["run", "no-such-file"], "cannot read no-such-file"),
        (["run", "wrong.txt"], "wrong.txt, line 1: 'hello' is not a statement"),
        (["run", "latin.txt"], "latin.txt: line 2 is not valid UTF-8"),
        (["run", "."], f"cannot read .: {IS_FOLDER}"),
        (["run", ""], f"cannot read '': {IS_FOLDER}"),
        (["run", "good.txt", "--story", "none/s.json"], f"cannot write {Path('none/s.json')}"),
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
    assert main(arguments) == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["run", "x", "--seed", "-1"], "--seed: expected a number up to 18446744073709551615"),
        (["run", "x", "--seed", "18446744073709551616"], "--seed: expected a number up to"),
        (["hunt", "x", "--seeds", "1.."], "--seeds: expected a range such as 1..100"),
        (["hunt", "x", "--seeds", "2..1"], "--seeds: expected the smaller number first"),
        (["hunt", "x", "--seeds", "1..99999999"], "--seeds: expected at most 10000000 seeds"),
        (["hunt", "x", "--jobs", "0"], "--jobs: expected a positive integer"),
        (["hunt", "x", "--shrink", "-3"], "--shrink: expected a positive integer"),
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
    command = "hunt" if "--seeds" in arguments else "run"
    assert main([command, f"{tmp_path}/s.txt", *arguments]) == 2
    assert message in capsys.readouterr().err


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
    problem = "none of the 20 writes of w was acknowledged; error replies: NOAUTH"
    assert f"  FAILED at 13.000000 client: {problem}" in out
    path.write_text(path.read_text() + "at 4s kill a\nexpect acked of w == 0\n")
    assert main(["run", str(path)]) == 0
    assert "  no effect at 4s: kill a: a is down\n" in capsys.readouterr().out


def test_a_refused_shutdown_is_listed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "s.txt"
    path.write_text("nodes a\nconfig a: requirepass x\nat 2s stop a\nend 3s\n")
    assert main(["run", str(path)]) == 0
    assert "  refused at 2s a: SHUTDOWN: (error) NOAUTH" in capsys.readouterr().out


def test_a_run_goes_on_after_its_verdict(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "harm.txt"
    path.write_text(
        "nodes a\nload w to a until 1s\nexpect at 500ms down a\n"
        "at 2s kill a\nat 3s start a\nexpect lost-writes == 0\n"
    )
    assert main(["run", str(path), "--no-causes"]) == 1
    printed = capsys.readouterr().out
    _, verdict, later, *_ = printed.splitlines()
    assert verdict.startswith("  FAILED at 0.500000 expectation (line 3)")
    assert later.startswith("  and later at")
    assert "Lost: none" not in printed
