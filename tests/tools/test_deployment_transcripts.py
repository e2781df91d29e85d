"""The tools that operate whole deployments; see ``shell.py`` and ``transcripts/``."""

import os
import re
import socket
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from pyredis.local import free_group_port, wait_until, waiting
from pyredis.tools.cluster import reshard
from pyredis.tools.console import ToolError
from pyredis.tools.doctor import command as doctor
from pyredis.tools.doctor import survey
from pyredis.tools.up import clients, command, control, layout, options, terminal
from pyredis.tools.up.session import Plan
from tests.tools.helpers import HEALTHY, SOUND
from tests.tools.peers import encode, info
from tests.tools.shell import Shell

BORING = re.compile("myid|known-|announce-ip|^save|^bind|diskless")
UP_MODULES = (command, control, layout, options, terminal)


def line(
    node_id: str,
    address: str,
    epoch: int = 0,
    slots: str = "",
    primary: str = "",
    flags: str = "",
    hostname: str = "",
) -> str:
    """Return a line of CLUSTER NODES."""
    flags = flags or ("slave" if primary else "master")
    return (
        f"{node_id} {address}@9,{hostname} {flags} {primary or '-'} 0 0 {epoch} connected {slots}"
    )


def nodes(own_id: str, *lines: str) -> str:
    """Return one node's reply to CLUSTER NODES."""
    return re.sub(rf"(?m)^({own_id} \S+ )", r"\1myself,", "\n".join(lines))


@pytest.fixture
def names(shell: Shell) -> dict[str, Any]:
    """The names for transcripts with clusters. The host ``a`` is 10.0.0.97, and so on."""

    def resolve(host: str, *_: object, **__: object) -> list[tuple[Any, ...]]:
        if host == "unknown":
            raise socket.gaierror(socket.EAI_NONAME, "Unknown name")
        ip = host if host[0].isdigit() else f"10.0.0.{ord(host[0])}"
        return [(socket.AF_INET, 0, 0, "", (ip, 0)), (socket.AF_INET6, 0, 0, "", ("::2", 0))]

    shell.patch(socket, "getaddrinfo", resolve)
    shell.patch(waiting, "time", shell.clock)
    return {"line": line, "nodes": nodes, "info": info, "encode": encode}


def test_cluster_create(shell: Shell, names: dict[str, Any]) -> None:
    shell.play("cluster_create", **names)


def test_cluster_reshard(shell: Shell, names: dict[str, Any]) -> None:
    shell.play("cluster_reshard", **names, reshard=reshard)


def test_atomic_reshard(shell: Shell, names: dict[str, Any]) -> None:
    shell.play("atomic_reshard", **names)


def test_doctor(shell: Shell, names: dict[str, Any]) -> None:
    def server(
        address: str, mode: str = "standalone", anonymous: bool = False, **changes: Any
    ) -> None:
        """Script a sound server, with changes to its INFO and its ``config``."""
        config = SOUND | changes.pop("config", {})
        fields = HEALTHY | {"run_id": address, "redis_mode": mode, "role": "master"} | changes
        replies = {f"CONFIG GET {name}": [name, value] for name, value in config.items()}
        replies |= {"CONFIG GET": [], "INFO": info(**fields), "PUBSUB": ["channel", 0]}
        replies |= {"PING": "+PONG", "ACL DRYRUN": "+OK", "SENTINEL CONFIG GET": []}
        replies |= {"CLIENT LIST": "id=1 name=sentinel-1-cmd age=1 user=sentinel"}
        replies |= {"SENTINEL MYID": address}
        replies |= {"INFO server": "-NOPERM", "DBSIZE": 0 if anonymous else "-NOAUTH"}
        with suppress(KeyError):
            shell.peers.script(address, {})
        for request, reply in replies.items():
            shell.peers.script(f"{address} {request} -> reply", {"reply": reply})

    def brief(report: doctor.Report, notes: list[str]) -> None:
        print(f"{report.verdict}: {' '.join([*report.nodes, *report.sentinels])}")
        print(*(f"{each.level}: {each.seen}" for each in report.findings), sep="\n", end="")

    shell.patch(survey, "_source_address", lambda ip: "10.0.0.9")
    whole = doctor._print_report
    shell.play("doctor", **names, server=server, command=doctor, brief=brief, whole=whole)


@pytest.mark.unix("the transcript shows paths")
def test_up(shell: Shell) -> None:
    def show(plan: Plan) -> None:
        """Print what would be started."""
        group = plan.layout
        rest = plan.home, plan.keep, plan.rate, plan.has_page
        print(group.kind, *(each.endpoint for each in group.nodes), *group.clients, "/", *rest)
        settings = [each for each in group.nodes[-1].directives if not BORING.search(each)]
        print(os.path.basename(group.nodes[0].program[-1]), *settings, sep=", ")
        for snippet in clients.lines(group, group.servers[0]):
            print(*(f"  {each}\n" for each in snippet), sep="", end="")

    def request(home: Path, name: str, *arguments: Any, limit_s: float = 0) -> object:
        if name == "describe":
            return {"keep": "kept" * (home.name == "kept")}
        print(f"{home}: {name}{list(arguments)}{f' within {limit_s:g} s' * bool(limit_s)}")
        if name == "stop" or (name == "log" and arguments[1] == 2):
            raise control.StoppedError
        return ("text\n", arguments[0].upper(), arguments[1] + 1) if name == "log" else "reply\n"

    shell.patch(waiting, "time", shell.clock)
    ports = {"one": 1, "kept": 2}
    shell.patch(
        control, "nodes_of", lambda home: [control.NodeEntry("node-1", "a", ports[home.name])]
    )
    shell.patch(options.shutil, "which", lambda name: name if os.path.exists(name) else None)
    modules = {each.__name__.rpartition(".")[2]: each for each in UP_MODULES}
    shell.play("up", **modules, show=show, request=request, os=os, Path=Path)


@pytest.mark.slow
def test_up_with_processes(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    def print_status(home: Path) -> None:
        first, *_, last = control.request(home, "status", 100, False).strip().splitlines()
        print(*first.split(), "...", last)

    def actions(last: str) -> None:
        def log() -> str:
            return str(control.request(control.choose(()), "log", "", 0, 100, False)[0])

        wait_until(lambda: f"> {last}" in log())
        print(*re.findall(r"(?m)^\S+  > (.*)", log()), sep="; ")

    shell.aliases[str(free_group_port())] = "PORT"
    shell.patch(command, "_print_status", print_status)
    monkeypatch.setenv("PYTHONPATH", str(Path(control.__file__).parents[3]))
    with tempfile.TemporaryDirectory() as folder:  # short enough for the path of a socket
        shell.patch(tempfile, "tempdir", folder)
        try:
            shell.play("up_group", actions=actions)
        finally:
            with suppress(ToolError):
                command.main(["stop"], "pyredis up")
