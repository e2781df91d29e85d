"""check-aof: the same verdict as redis-check-aof on the same files, and the same repairs."""

import io
import re
import subprocess
import sys
from pathlib import Path

import pytest

from pyredis.tools.cli import main
from tests.tools.samples import GOOD, RDB, TIMED, aof, sealed

TOOL = "redis-check-aof"


FILES = {
    "good": GOOD,
    "empty": b"",
    "cut": GOOD[:-3],
    "cut in a length": GOOD + b"*2\r\n$",
    "open": GOOD + aof("MULTI", "SET b 2"),
    "garbage": GOOD + b"garbage",
    "zeros": GOOD + bytes(100),
    "zeros in a value": GOOD[:-4] + bytes(100),
    "garbage within": GOOD + b"xx" + GOOD,
    "preamble": RDB + GOOD,
    "preamble alone": RDB,
    "preamble cut": RDB[:-3],
    "times": TIMED,
}


def both(path: Path, *options: str, answer: str = "") -> tuple[int, int, str, str]:
    """Run redis-check-aof on a copy and ours on the file; return exit statuses and outputs."""
    copy = path.with_name("copy-" + path.name)
    copy.write_bytes(path.read_bytes())
    reference = subprocess.run(
        [TOOL, *options, str(copy)], input=answer, capture_output=True, text=True, check=False
    )
    ours = subprocess.run(
        [sys.executable, "-m", "pyredis.tools.cli", "check-aof", *options, str(path)],
        input=answer, capture_output=True, text=True, check=False,
    )  # fmt: skip
    return (
        reference.returncode,
        ours.returncode,
        reference.stdout.replace(str(copy), str(path)),
        ours.stdout,
    )


def verdicts(out: str) -> list[str]:
    """Return the output lines that scripts rely on, without line numbers."""
    wanted = re.compile(
        r"AOF analyzed|is valid|is not valid|is empty|Successfully|Start checking|"
        r"because it is not|has nothing before|Truncate nothing|This will shrink"
    )
    lines = [line for line in out.splitlines() if wanted.search(line)]
    return [re.sub(r" ok_up_to_line=\d+,", "", line) for line in lines]


@pytest.mark.needs("redis-check-aof")
@pytest.mark.parametrize("name", FILES)
def test_verdict_matches_redis(name: str, tmp_path: Path) -> None:
    path = tmp_path / "appendonly.aof"
    path.write_bytes(FILES[name])
    expected, status, reference, out = both(path)
    assert status == expected, out
    assert verdicts(out) == verdicts(reference)
    assert path.read_bytes() == FILES[name]


@pytest.mark.needs("redis-check-aof")
@pytest.mark.parametrize("name", ["cut", "open", "zeros", "zeros in a value", "garbage"])
def test_repair_matches_redis(name: str, tmp_path: Path) -> None:
    path = tmp_path / "appendonly.aof"
    path.write_bytes(FILES[name])
    expected, status, reference, out = both(path, "--fix", answer="n\n")
    assert (status, expected) == (1, 1)
    assert "Continue? [y/N]: Aborting..." in out
    assert path.read_bytes() == FILES[name]
    expected, status, reference, out = both(path, "--fix", answer="y\n")
    assert (status, expected) == (0, 0)
    assert verdicts(out) == verdicts(reference)
    assert path.read_bytes() == path.with_name("copy-appendonly.aof").read_bytes()
    assert main(["check-aof", str(path)]) == 0


def test_truncated_bytes_are_saved_to_a_file(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "a.aof"
    for number, name in enumerate(("garbage within", "cut", "zeros")):
        path.write_bytes(FILES[name])
        assert ours(path, "--fix", "--yes") == 0
        left = path.read_bytes()
        removed = FILES[name][len(left) :]
        kept = tmp_path / f"a.aof.removed{f'-{number + 1}' if number else ''}"
        if name == "zeros":
            assert not kept.exists()
            continue
        assert kept.read_bytes() == removed
        assert f"The removed bytes are in {kept}" in capsys.readouterr().out
    path.write_bytes(TIMED)
    assert ours(path, "--truncate-to-timestamp", 100) == 0
    assert (tmp_path / "a.aof.removed-3").read_bytes() == TIMED[len(aof("#TS:100", "SET a 1")) :]


@pytest.mark.parametrize("text", [b"root:x:0:0\n", b"\x7fELF", RDB[1:], b"\r\n"])
def test_non_aof_file_is_not_emptied(
    text: bytes, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "a.txt"
    path.write_bytes(text)
    assert ours(path, "--fix", "--yes") == 1
    assert "does not start with a command" in capsys.readouterr().out
    assert path.read_bytes() == text


@pytest.mark.needs("redis-check-aof")
@pytest.mark.parametrize("until", ["300", "250", "100", "50"])
def test_truncate_to_timestamp_matches_redis(until: str, tmp_path: Path) -> None:
    path = tmp_path / "appendonly.aof"
    path.write_bytes(TIMED)
    expected, status, reference, out = both(path, "--truncate-to-timestamp", until)
    assert status == expected
    assert verdicts(out)[:2] == verdicts(reference)[:2]
    assert path.read_bytes() == path.with_name("copy-appendonly.aof").read_bytes()


def ours(*arguments: object) -> int:
    return main(["check-aof", *map(str, arguments)])


def test_report_describes_the_contents(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "a.aof"
    path.write_bytes(TIMED + aof("CONFIG SET x y", "SELECT 1", "SET a 1", "nonsense") + bytes(50))
    assert ours(path) == 1
    out = capsys.readouterr().out
    assert "7 commands, 4 different keys" in out
    assert "SET 4, CONFIG SET 1, SELECT 1, nonsense 1" in out
    assert "1970-01-01 00:01:40 UTC (100) to 1970-01-01 00:05:00 UTC (300)" in out
    assert "The last 50 bytes are zeros" in out


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """A directory that contains a multi-part AOF."""
    made = tmp_path / "appendonlydir"
    made.mkdir()
    (made / "a.1.base.rdb").write_bytes(RDB)
    (made / "a.1.incr.aof").write_bytes(GOOD)
    (made / "a.2.incr.aof").write_bytes(TIMED)
    (made / "a.manifest").write_text(
        "file a.1.base.rdb seq 1 type b\n"
        "file a.1.incr.aof seq 1 type i\nfile a.2.incr.aof seq 2 type i\n"
    )
    return made


def test_multi_part_aof_is_checked(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for path in (folder, folder / "a.manifest"):
        assert ours(path, "--quiet") == 0
        out = capsys.readouterr().out
        for text in (
            "Start checking Multi Part AOF",
            "Start to check BASE AOF (RDB format).",
            "BASE AOF a.1.base.rdb is valid",
            "INCR AOF a.1.incr.aof is valid",
            "INCR AOF a.2.incr.aof is valid",
            "All AOF files and manifest are valid",
        ):
            assert text in out


def test_only_the_last_file_is_truncated(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    last, first = folder / "a.2.incr.aof", folder / "a.1.incr.aof"
    last.write_bytes(TIMED[:-1])
    assert ours(folder) == 1
    assert ours(folder, "--fix", "--yes") == 0
    assert last.read_bytes() == TIMED[: TIMED.rindex(b"*3")]
    first.write_bytes(GOOD[:-1])
    assert ours(folder, "--fix", "--yes") == 1
    out = capsys.readouterr().out
    assert "Failed to truncate AOF a.1.incr.aof because it is not the last file" in out
    assert first.read_bytes() == GOOD[:-1]
    first.write_bytes(TIMED)
    assert ours(folder, "--truncate-to-timestamp", 150) == 1
    assert first.read_bytes() == TIMED
    first.unlink()
    assert ours(folder) == 1


def test_truncation_does_not_split_a_transaction(tmp_path: Path) -> None:
    path = tmp_path / "a.aof"
    whole = aof("#TS:100", "SET a 1")
    path.write_bytes(whole + aof("MULTI", "SET b 1", "#TS:300", "SET c 1", "EXEC"))
    assert ours(path, "--truncate-to-timestamp", 200) == 0
    assert path.read_bytes() == whole


def test_truncation_cannot_go_back_before_the_base(folder: Path) -> None:
    (folder / "a.1.base.rdb").write_bytes(sealed(b"\xfa\5ctime\x03200"))
    assert ours(folder, "--truncate-to-timestamp", 199) == 1
    assert (folder / "a.2.incr.aof").read_bytes() == TIMED
    assert ours(folder, "--truncate-to-timestamp", 200) == 0


def test_base_of_valkey_is_valid(folder: Path) -> None:
    (folder / "a.1.base.rdb").write_bytes(b"VALKEY080\xff" + bytes(8))
    assert ours(folder) == 0


def test_base_in_resp_format_is_checked(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (folder / "a.1.base.rdb").write_bytes(aof("SET a 1"))
    assert ours(folder) == 0
    assert "Start to check BASE AOF (RESP format)." in capsys.readouterr().out


def test_bad_manifests_are_reported(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (folder / "a.manifest").write_text("file a.1.base.rdb seq 1 type b\nfile x\n")
    assert ours(folder) == 1
    out = capsys.readouterr().out
    assert "at line 2" in out
    assert ">>> 'file x'" in out
    (folder / "a.manifest").unlink()
    assert ours(folder) == 1
    assert "expected one manifest (*.manifest), found 0" in capsys.readouterr().err


def test_aof_is_found_inside_a_data_directory(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    data = folder.parent
    (data / "dump.rdb").write_bytes(RDB)
    (data / "other").mkdir()
    (data / "other" / "b.manifest").write_text("file x seq 1 type i\n")
    assert ours(data, "--quiet") == 0
    assert "All AOF files and manifest are valid" in capsys.readouterr().out
    folder.rename(data / "renamed")
    assert ours(data) == 1
    found = f"{Path('other/b.manifest')}, {Path('renamed/a.')}"
    message = f"{data}: expected one manifest (*.manifest), found 2: {found}"
    assert message in capsys.readouterr().err
    (data / "other" / "b.manifest").unlink()
    assert ours(data, "--quiet") == 0


def test_unreadable_directory_is_reported(
    folder: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(path: str) -> list[str]:
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr("os.listdir", refuse)
    assert ours(folder) == 1
    assert capsys.readouterr().err == f"Cannot read folder {folder}: Permission denied\n"


def test_invalid_arguments_are_rejected(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO(""))
    for wrong in ([], ["a", "b"], ["--what", "a"], ["--fix"]):
        with pytest.raises(SystemExit) as caught:
            ours(*wrong)
        assert caught.value.code == 1
        assert "usage: pyredis check-aof" in capsys.readouterr().err
    assert ours("--truncate-to-timestamp", "x", "y") == 1
    assert capsys.readouterr().out == "Invalid timestamp, aborting...\n"
    assert ours("/nowhere") == 1
