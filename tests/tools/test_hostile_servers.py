"""Whatever a server replies, a tool prints neither a traceback nor control characters."""

from typing import Any

import pytest

from pyredis.protocol.client.blocking import Client, ResponseError, Target
from pyredis.tools.cli import main

TITLE = "\x1b]0;title\x07"
MYSELF = b"a" * 40 + b" 127.0.0.1:1@2 myself,master - 0 0 0 connected "


@pytest.mark.parametrize("tool", ["doctor", "why", "cluster check"])
@pytest.mark.parametrize(
    ("mode", "reply"),
    [
        ("cluster", MYSELF + b"x-y"),
        ("cluster", 1),
        ("cluster", ResponseError(Target(), TITLE)),
        ("sentinel", [[b"name"]]),
        ("sentinel", [1]),
    ],
)
def test_a_malformed_reply_gets_one_line(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    tool: str,
    mode: str,
    reply: Any,
) -> None:
    def call(self: Client, *words: object) -> Any:
        if words[0] == "INFO":
            return f"run_id:a\r\nredis_mode:{mode}\r\n".encode()
        if words[0] == "CONFIG":
            raise ResponseError(self.target, "NOPERM")
        if isinstance(reply, Exception):
            raise reply
        return reply

    def connect(self: Client, target: Target, *rest: object) -> None:
        self.target = target

    monkeypatch.setattr(Client, "__init__", connect)
    monkeypatch.setattr(Client, "close", lambda self: None)
    monkeypatch.setattr(Client, "call", call)
    monkeypatch.setattr("pyredis.tools.doctor.survey._is_open", lambda *each: False)
    assert main([*tool.split(), "127.0.0.1:1"]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert line.isprintable()
    assert any(part in line for part in ("unexpected reply", "]0;title", "not a node of a cluster"))
