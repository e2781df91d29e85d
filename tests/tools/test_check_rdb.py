"""``pyredis rdb`` has the verdict of redis-check-rdb. Also the helpers of all tools."""

import io
import subprocess
from pathlib import Path

import pytest

from pyredis.data.codec.module_data import module_name
from pyredis.tools.cli import main
from pyredis.tools.console import Progress, format_size, format_table, printable
from tests.support import RedisProcess
from tests.support.samples import VALUES
from tests.tools.samples import SMALL, sealed


def run(data: bytes, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> tuple[int, str]:
    path = tmp_path / "dump.rdb"
    path.write_bytes(data)
    status = main(["rdb", str(path)])
    return status, capsys.readouterr().err


def test_every_value_type_written_by_redis_is_accepted(
    system_redis: RedisProcess, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    real = system_redis.client()
    real("FLUSHALL")
    for name, commands in VALUES.items():
        for command in commands:
            real(*(name if part == "k" else part for part in command))
    real("SAVE")
    data = (Path(system_redis.folder) / "dump.rdb").read_bytes()
    real("FLUSHALL")
    real.close()
    status, out = run(data, tmp_path, capsys)
    assert status == 0
    assert f"is valid: {len(VALUES)} keys" in out


@pytest.mark.needs("redis-check-rdb")
@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (SMALL[:-28], "unexpected end of data"),
        (SMALL[:-1] + b"x", "wrong checksum at offset 85"),
        (b"hello, world", "wrong signature"),
        (sealed(version=80), "format version 80"),
        (sealed(b"\xfe\0", b"\0\1a\1b", b"\x63\1k"), "type 99 at offset 16 in key b'k'"),
        (sealed(b"\2\1s\2\1a\1a"), "duplicate"),
        (b"", "unexpected end of data"),
    ],
)
def test_damage_is_found_as_by_redis(
    data: bytes, reason: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    status, out = run(data, tmp_path, capsys)
    assert status == 1
    assert "is not valid" in out
    assert reason in out
    reference = subprocess.run(
        ["redis-check-rdb", tmp_path / "dump.rdb"], capture_output=True, check=False
    )
    assert reference.returncode == 1


def test_missing_file_is_reported(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["rdb", "/nowhere"]) == 1
    assert capsys.readouterr().err == "Cannot open file /nowhere: No such file or directory\n"


@pytest.mark.needs("redis-check-rdb")
@pytest.mark.parametrize("arguments", [[], ["a", "b"], ["--what"]])
def test_invalid_arguments_exit_with_the_status_of_redis(
    arguments: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    reference = subprocess.run(["redis-check-rdb", *arguments], capture_output=True, check=False)
    with pytest.raises(SystemExit) as caught:
        main(["rdb", *arguments])
    assert caught.value.code == reference.returncode == 1
    assert "usage: pyredis rdb" in capsys.readouterr().err


@pytest.mark.linux("reads /proc/self/mem")
@pytest.mark.parametrize(
    ("tool", "path", "message"),
    [
        ("rdb", "/", "Cannot open file /: Is a directory\n"),
        ("rdb", "/proc/self/mem", "Cannot read file /proc/self/mem: Input/output error\n"),
        ("check-aof", "/proc/self/mem", "Cannot read file /proc/self/mem: Input/output error\n"),
    ],
)
def test_unreadable_file_is_reported(
    tool: str, path: str, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main([tool, path]) == 1
    assert capsys.readouterr().err == message


def test_tool_runs_under_the_name_of_the_redis_tool(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "dump.rdb").write_bytes(SMALL)
    assert main([str(tmp_path / "dump.rdb")], "/usr/bin/redis-check-aof") == 0
    assert "RDB preamble is OK" in capsys.readouterr().out
    assert main([], "pyredis") == 1
    assert main(["nothing"], "pyredis") == 2
    assert main(["--version"], "pyredis") == 0
    assert "unknown command 'nothing'" in capsys.readouterr().err


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def test_progress_is_shown_only_on_terminals(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    now_s, terminal = 0.0, Terminal()
    progress = Progress(4 << 20, terminal, lambda: now_s)
    progress.show(1 << 20, 5)
    assert not terminal.getvalue(), "a quick job shows nothing"
    now_s = 1.0
    progress.show(2 << 20, 7)
    assert "7 keys" in terminal.getvalue()
    assert "50%" in terminal.getvalue()
    progress.clear()
    assert terminal.getvalue().endswith("\x1b[2K"), "the line is erased"
    silent = io.StringIO()
    Progress(1, silent, lambda: 0.0).show(1, 1)
    assert not silent.getvalue()


def test_sizes_and_module_names_are_human_readable() -> None:
    assert [format_size(512), format_size(1536), format_size(5 << 20)] == ["512B", "1.5K", "5.0M"]
    assert [printable(b"plain"), printable(b"\xff\n"), printable("é".encode())] == [
        "plain",
        '"\\xff\\n"',
        "é",
    ]
    assert module_name(int.from_bytes(bytes.fromhex("92f7db4e3c5bc400"), "big")) == "kvfbTjxbx"


def test_tables_keep_their_cells_intact() -> None:
    long = "[bold]:smile: " + "x" * 300
    lines = format_table([("1", long), ("100", "é")], "><").splitlines()
    assert lines == [f"  1  {long}", "100  é"]
