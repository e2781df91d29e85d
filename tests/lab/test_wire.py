"""``pyredis lab run --verbose`` prints whole messages with names, and all of a reply to WHY."""

import re
from pathlib import Path

import pytest

from pyredis.lab.story.wire import readable
from pyredis.tools.lab import main

SENTINELS = """nodes a b
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
sentinels s
monitor g a quorum 1 down-after 200ms
at 1s kill a
at 3s s: SENTINEL WHY g -> why
end 3100ms
"""
CLUSTER = (
    "cluster {a,b} {c}\nconfig *: cluster-node-timeout 500\nat 1s b: CLUSTER FAILOVER\nend 1100ms"
)


def run_verbosely(text: str, folder: Path) -> None:
    (folder / "s.txt").write_text(text)
    assert main(["run", f"{folder}/s.txt", "--verbose", "--quiet"]) == 0


def test_commands_are_shown_whole_and_a_snapshot_as_bytes() -> None:
    pieces = [("b", b"*2\r\n$3\r\nGET\r"), ("b", b"\n$1\r\nk\r\n"), ("a", b"+FULLRESYNC x 0\r\n$3")]
    lines = [line for _, line in readable([(0, "data", "a-b#1", *each) for each in pieces])]
    assert [line.partition("B ")[2] for line in lines] == [
        "(part of a message)",
        "[GET k]",
        r'"+FULLRESYNC x 0\r\n$3"',
    ]


def test_bus_packets_are_decoded(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    run_verbosely(CLUSTER, tmp_path)
    shown = capsys.readouterr().out
    assert "AUTH_REQUEST: b asked c for a vote in epoch 3" in shown
    assert "Failover auth granted to b for epoch 3" in shown
    assert "RCmb" not in shown


def test_reply_to_why_is_printed_in_full(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    run_verbosely(SENTINELS, tmp_path)
    line = r"\n +last-attempt: .* promoted b\S*, \d{3,4} ms after the primary stopped answering\n"
    assert re.search(line, capsys.readouterr().out)
