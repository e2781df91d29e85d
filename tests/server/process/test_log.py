"""The format of log lines."""

import os
import re
import time
from pathlib import Path

import pytest

from pyredis.server.process.log import Log


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        (
            "one\n99:M 01 Jan 2026 00:00:00.000 * Ready",
            "one\\n99:M 01 Jan 2026 00:00:00.000 * Ready",
        ),
        ("one\r\ntwo\r", "one\\r\\ntwo\\r"),
        ("\x1b[2Jgone\x9b2J\x7f\0", "\\x1b[2Jgone\\x9b2J\\x7f\\x00"),
        ("a\tb \u00fc \u65e5 \udcff \\n", "a\tb \u00fc \u65e5 \udcff \\n"),
    ],
)
def test_an_entry_is_one_line(tmp_path: Path, text: str, shown: str) -> None:
    path = tmp_path / "log"
    Log(path=str(path))("notice", text)
    written = path.read_bytes().decode("utf-8", "surrogateescape")
    assert written.endswith(f" * {shown}\n")
    assert written.count("\n") == 1


@pytest.mark.unix("uses syslog")
def test_syslog_accepts_arbitrary_bytes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    taken: list[str] = []
    monkeypatch.setattr("syslog.syslog", lambda level, text: taken.append(text.encode().decode()))
    log = Log(path=str(tmp_path / "log"))
    log.open_syslog("redis", "local0")
    log("notice", "\udcff\0\u00fc")
    assert taken == ["\\udcff\\x00\u00fc"]


@pytest.mark.parametrize(
    ("format_", "timestamps", "pattern"),
    [
        ("legacy", "milliseconds", r'\d+:M \d{13} # a "b"\\n'),
        ("legacy", "iso8601", r"\d+:M \d{4}-\d\d-\d\dT[\d:]{8}\.\d{3}[+-]\d\d:\d\d # .*"),
        ("logfmt", "legacy", r'pid=\d+ role=primary timestamp=".{24}" level=warning message=TEXT'),
        (
            "json",
            "milliseconds",
            r'{"pid":\d+,"role":"primary","timestamp":"\d{13}","level":"warning","message":TEXT}',
        ),
    ],
)
def test_the_formats_of_valkey(tmp_path: Path, format_: str, timestamps: str, pattern: str) -> None:
    log = Log(path=str(tmp_path / "log"))
    log.format, log.timestamp_format = format_, timestamps
    log("warning", 'a "b"\n')
    pattern = pattern.replace("TEXT", re.escape(r'"a \"b\"\n"'))
    assert re.fullmatch(pattern + "\n", (tmp_path / "log").read_text())


@pytest.mark.unix("a time zone that follows the patched local time")
def test_times_and_levels_are_shown_as_configured(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(time, "time_ns", lambda: 1_700_000_001_007_999_999)
    monkeypatch.setattr(time, "time", lambda: 1_700_000_001.9)
    monkeypatch.setattr(time, "localtime", time.gmtime)
    log = Log("verbose", str(tmp_path / "log"))
    log("debug", "hidden")
    for timestamps in ("legacy", "iso8601", "milliseconds"):
        log.timestamp_format = timestamps
        log("verbose", "text")
    for level, format_ in (("warning", "legacy"), ("nothing", "legacy"), ("debug", "logfmt")):
        log.level, log.format = level, format_
        log.from_signal("text")
    assert (tmp_path / "log").read_text().splitlines() == [
        f"{os.getpid()}:M 14 Nov 2023 22:13:21.007 - text",
        f"{os.getpid()}:M 2023-11-14T22:13:21.007+00:00 - text",
        f"{os.getpid()}:M 1700000001007 - text",
        f"{os.getpid()}:signal-handler (1700000001) text",
        f'pid={os.getpid()} role=primary timestamp="1700000001007" level=warning message="text"',
    ]
