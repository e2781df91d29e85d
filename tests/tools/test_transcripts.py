"""The whole output and the exit status of each tool; see ``shell.py`` and ``transcripts/``."""

import os
import secrets
import tempfile
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from prompt_toolkit.completion import CompleteEvent
from prompt_toolkit.document import Document

from pyredis.base.system import processes
from pyredis.protocol.client import blocking
from pyredis.testing import Server
from pyredis.tools.files import aof_survey
from pyredis.tools.redis_cli import prompt, session
from pyredis.tools.service import command as service
from pyredis.tools.service import settings as service_settings
from pyredis.tools.up import control
from tests.tools.peers import encode, info
from tests.tools.samples import GOOD, RDB, SMALL, TIMED, aof, sealed
from tests.tools.shell import START_S, Shell

FILES = {"GOOD": GOOD, "RDB": RDB, "TIMED": TIMED, "SMALL": SMALL, "aof": aof, "sealed": sealed}


def string(name: str, value: str = "v", expiry_ms: int | None = None) -> bytes:
    """Return the record of a short string in an RDB file. ``expiry_ms`` is relative to now."""
    expiry = b""
    if expiry_ms is not None:
        expiry = b"\xfc" + (START_S * 1000 + expiry_ms).to_bytes(8, "little")
    return b"%b\0%c%b%c%b" % (expiry, len(name), name.encode(), len(value), value.encode())


UNIX = pytest.mark.unix("the transcript shows paths, file modes or messages of the system")


@UNIX
def test_pyredis(shell: Shell) -> None:
    shell.play("pyredis")


@UNIX
def test_check_aof(shell: Shell) -> None:
    shell.play("check_aof", **FILES, aof_survey=aof_survey)


@UNIX
def test_rdb(shell: Shell) -> None:
    shell.play("rdb", **FILES, string=string)


def test_cli(shell: Shell) -> None:
    with Server() as server:
        shell.aliases[str(server.port)] = "PORT"
        shell.peers.real_ports.add(server.port)
        shell.play("cli", encode=encode, session=session)


@UNIX
def test_prompt(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    class Editor:
        """Types the lines that ``typed`` has left, and then Ctrl-D."""

        def __init__(self, history: Any, **options: Any) -> None:
            self.history = history
            self.app = SimpleNamespace(renderer=SimpleNamespace(clear=lambda: print("cleared")))

        def prompt(self, text: str) -> str:
            print(text, *typed[:1], sep="")
            if not typed:
                raise EOFError
            self.history.store_string(typed[0])
            return typed.pop(0)

    def complete(text: str) -> list[tuple[str, int]]:
        found = prompt._Completer().get_completions(Document(text), CompleteEvent())
        return [(each.text, each.start_position) for each in found]

    typed: list[str] = []
    monkeypatch.setattr(Path, "home", Path.cwd)
    shell.patch(prompt, "PromptSession", Editor)
    shell.play("prompt", typed=typed, prompt=prompt, complete=complete)


@UNIX
def test_service(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    def restart(command: tuple[str, ...]) -> None:
        print("python", *command[1:])
        raise SystemExit(0)

    def export(**variables: str) -> None:
        for name, value in variables.items():
            monkeypatch.setenv(name, value)

    def group(epoch: int, primary: str) -> dict[str, str]:
        times = {"down-after-milliseconds": "500", "s-down-time": "1"}
        return {"config-epoch": str(epoch), "ip": primary, "port": "6379", **times}

    def main(*arguments: Any, run: Any = service.main) -> int:
        service_settings._logged.clear()  # as in a new process
        return run(*arguments)

    shell.patch(processes, "restart", restart)
    shell.patch(service, "main", main)
    shell.play("service", export=export, group=group, info=info, os=os)


@pytest.fixture
def group_names(shell: Shell) -> dict[str, Any]:
    """The names with which a transcript pretends that ``pyredis up`` is running."""

    def group(kind: str, *nodes: list[Any], primary: int = 0, **more: Any) -> dict[str, Any]:
        """Describe a group. A node is its name, host, port, ID and password."""
        login = blocking.Target(**more.pop("login", {}))
        targets = {n[0]: [*login._replace(host=n[1], port=n[2], password=n[4])] for n in nodes}
        fields = {"kind": kind, "nodes": [each[:4] for each in nodes], "targets": targets}
        fields |= {"addresses": {f"{n[1]}:{n[2]}": n[0] for n in nodes}, "group_name": "mymaster"}
        return fields | {"primary": nodes[primary][0], "last_failover": []} | more

    def up(**groups: dict[str, Any]) -> None:
        shell.patch(control, "running", lambda: list(groups))
        shell.patch(control, "request", lambda home, _: groups[home])
        shell.patch(
            control,
            "nodes_of",
            lambda home: [control.NodeEntry(*each[:3]) for each in groups[home]["nodes"]],
        )

    return {"group": group, "up": up}


def test_why(shell: Shell, group_names: dict[str, Any]) -> None:
    shell.play("why", info=info, encode=encode, **group_names)


def test_naming_a_server(shell: Shell, group_names: dict[str, Any]) -> None:
    shell.play("naming", **group_names)


@UNIX
def test_backup(shell: Shell) -> None:
    shell.patch(tempfile, "_get_candidate_names", lambda: iter(["random"]))
    shell.patch(secrets, "token_hex", lambda size: "f" * 2 * size)
    shell.play("backup", **FILES, string=string, info=info, os=os)
