"""``pyredis up`` with real processes: groups start, can be operated, and leave nothing behind."""

import contextlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.request import Request, urlopen

import pytest

from pyredis.local import free_group_port
from pyredis.tools import cli
from tests.sentinel.groups import until
from tests.support import REDIS_SERVER, ROOT
from tests.support.transcripts import code_blocks, commands, matches
from tests.tools.up import LIMIT_S, Start, homes, pasted, processes_of, run


def pyredis_up(*words: str) -> int:
    return cli.main(["up", *words], "pyredis")


@pytest.mark.slow
def test_sentinel_group_starts_fails_over_and_stops(
    start: Start, capsys: pytest.CaptureFixture[str]
) -> None:
    group = start("sentinel", "--down-after", "1500ms")
    client = pasted(group, "from redis.sentinel")["r"]
    assert client.set("a", "1")  # type: ignore[attr-defined]

    assert pyredis_up("kill", "primary") == 0
    group.wait_for("is a primary now")
    group.wait_for("+switch-master")  # Until then, SENTINEL MASTERS lists the old primary as down.
    assert client.set("a", "2")  # type: ignore[attr-defined]
    assert pyredis_up("restart", "node-1") == 0
    group.wait_for("node-1      follows")

    assert pyredis_up("pause", "sentinel-1") == 0
    assert pyredis_up("resume", "sentinel-1") == 0
    assert pyredis_up("switch", "node-1") == 0
    assert group.ask("GET", "a") == b"2"
    assert group.ask("CONFIG", "GET", "replica-priority") == [b"replica-priority", b"100"]
    captured = capsys.readouterr()
    assert captured.err == ""
    assert captured.out.splitlines() == [
        "node-1 is killed",
        "node-1 is running",
        "sentinel-1 is paused",
        "sentinel-1 is resumed",
        "node-1 is the primary now",
    ]
    assert pyredis_up("switch", "primary") == 1
    assert capsys.readouterr().err == "node-1 is already a primary\n"

    assert processes_of(group.folder)
    assert group.end() == 0
    assert not processes_of(group.folder)
    assert not homes(group.folder)


@pytest.mark.needs("redis-server")
def test_cluster_starts_and_can_be_operated(
    start: Start, capsys: pytest.CaptureFixture[str]
) -> None:
    group = start("cluster", "--server", REDIS_SERVER, "--node-timeout", "1500ms")
    client = pasted(group, "from redis.cluster")["r"]
    assert client.set("a", "1")  # type: ignore[attr-defined]
    assert pyredis_up("switch", "node-4") == 0
    # A replica of Redis that has never been connected to its primary starts no election.
    until(lambda: b"master_link_status:up" in group.ask("INFO"), LIMIT_S)  # type: ignore[operator]
    assert pyredis_up("kill", "node-4") == 0
    group.wait_for("node-4    has failed (FAIL)")
    group.wait_for("node-1    is a primary now")
    assert pyredis_up("restart", "node-4") == 0
    group.wait_for("node-4    is back")
    assert pyredis_up("primary", "of", "slot", "15495:", "GET", "a") == 0
    assert pyredis_up("kill", "primary") == 1
    captured = capsys.readouterr()
    assert captured.out.splitlines() == [
        "node-4 is a primary now",
        "node-4 is killed",
        "node-4 is running",
        "1",
    ]
    assert captured.err.startswith("A cluster has several primaries; name one")


@pytest.mark.slow
def test_a_cluster_moves_slots_atomically(start: Start, capsys: pytest.CaptureFixture[str]) -> None:
    group = start("cluster", "--replicas", "0")
    group.wait_for("from redis.cluster")
    group.ask("SET", "b", "1")  # The key is in slot 3300, which belongs to node-1.
    run(capsys, "cluster reshard --to node-2 --slots 3300 --yes --timeout 20")
    assert "completed" in run(capsys, "up node-2: CLUSTER MIGRATION STATUS ALL")
    assert run(capsys, "up node-2: GET b") == "1\n"


@pytest.mark.slow
def test_two_groups_run_side_by_side(start: Start, capsys: pytest.CaptureFixture[str]) -> None:
    groups = [start(), start()]
    assert pasted(groups[0], "import redis")["r"].set("a", "1")  # type: ignore[attr-defined]
    assert pyredis_up("kill", "node-1") == 1
    addresses = {f"--port {group.port}" for group in groups}
    message = capsys.readouterr().err.removeprefix("Several groups are running; add ").strip()
    assert set(message.split(" or ")) == addresses
    assert pyredis_up("kill", f"127.0.0.1:{groups[0].port}") == 0
    assert groups[1].ask("PING") == "PONG"
    groups[0].wait_for("> kill node-1")
    capsys.readouterr()
    assert pyredis_up("status") == 0
    assert capsys.readouterr().out.count("killed") == 1

    with pytest.raises(AssertionError, match="is in use") as raised:
        start(port=groups[1].port)
    assert "is in use by node-1 of another pyredis up" in str(raised.value)
    assert f"pyredis up stop --port {groups[1].port}. This port is free: --port" in str(
        raised.value
    )


@pytest.mark.slow
@pytest.mark.linux("127.0.0.2")
def test_groups_with_the_same_port_are_stopped_as_the_message_says(
    start: Start, capsys: pytest.CaptureFixture[str]
) -> None:
    first = start()
    second = start("--host", "127.0.0.2", port=first.port)
    assert pyredis_up("stop") == 1
    choices = capsys.readouterr().err.removeprefix("Several groups are running; add ").split(" or ")
    assert run(capsys, f"cli {choices[1]} SET key second") == "OK\n"
    assert run(capsys, f"up {choices[1]} node-1: GET key") == "second\n"
    run(capsys, f"up stop {choices[1]}")
    assert second.process.wait(LIMIT_S) == 0
    assert first.ask("EXISTS", "key") == 0
    run(capsys, f"up stop {choices[0]}")
    assert first.process.wait(LIMIT_S) == 0


@pytest.mark.slow
def test_the_tools_still_reach_a_sentinel_whose_password_is_removed(
    start: Start, capsys: pytest.CaptureFixture[str]
) -> None:
    start("sentinel", "--replicas=0", "--sentinels=1", "--requirepass=secret")
    run(capsys, "up sentinel-1: ACL SETUSER default nopass")
    assert run(capsys, "up sentinel-1: PING") == "PONG\n"
    assert run(capsys, "why").startswith("Group mymaster: no failover is needed")


@pytest.mark.slow
def test_unexpected_death_of_a_node_is_reported(start: Start) -> None:
    group = start()
    (pid,) = processes_of(group.folder)
    os.kill(pid, signal.SIGTERM)
    group.wait_for("exited (exit status 0); the end of its log:")
    group.wait_for("Redis is now ready to exit")
    assert group.process.poll() is None


@pytest.mark.slow
def test_no_process_survives_when_up_is_killed(start: Start) -> None:
    group = start()
    assert group.end(signal.SIGKILL) == -signal.SIGKILL
    until(lambda: not processes_of(group.folder) and not homes(group.folder), LIMIT_S)


@pytest.mark.slow
def test_a_standalone_server_is_polled_only_on_request(start: Start) -> None:
    group = start()
    assert pyredis_up("status") == pyredis_up("logs") == pyredis_up("restart", "node-1") == 0
    assert pyredis_up("status") == 0
    until(lambda: len(group.ask("CLIENT", "LIST").splitlines()) == 1, LIMIT_S)
    assert b"cmdstat_info:calls=2," in group.ask("INFO", "commandstats")


@pytest.mark.slow
def test_a_standalone_server_listens_on_ipv6_too(start: Start) -> None:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("needs the address ::1")
    assert start().ask("PING", host="::1") == "PONG"


@pytest.mark.slow
def test_a_suspended_group_does_not_hinder_another(start: Start) -> None:
    suspended, other = start(), start()
    suspended.process.send_signal(signal.SIGSTOP)
    try:
        for _ in range(10):  # Each leaves a connection in the queue of the suspended group.
            assert pyredis_up("env", f"--port={other.port}") == 0
        assert pyredis_up("stop", f"--port={other.port}") == 0
    finally:
        suspended.process.send_signal(signal.SIGCONT)


# What the manual shows of one run, and another run prints differently.
VARYING = re.compile(
    r"""
      ^\d\d:\d\d:[\d.]+                        # the time of an event
    | [\d.]+\ m?s\b                            # a duration
    | (?<=:)2?6379                             # a port
    | [1-9][\d,]*(?=\ acknowledged,|\ lost,)   # a number of writes, unless it is 0
    | \ {3,}\d+\ {3,}\d.*                       # the numbers in a row of the status
    | (?<=epoch\ )\d | (?<=term\ )\d | (?<=quorum\ )\d(?=/2\ +sentinel)
    | (?<=\ \ )(all\ Sentinels|sentinel-\d|node-\d(,\ \d)*)$  # who has reported an event
    | (?<=node-)[23](?!\ +127)                 # the winner of an election
    """,
    re.VERBOSE | re.MULTILINE,
)


def sessions() -> list[list[tuple[str, str]]]:
    """Return the commands of the manual with their expected output, for each of its groups."""
    blocks = code_blocks((ROOT / "docs/up.md").read_text())
    found: list[list[tuple[str, str]]] = []
    for command, output in commands("".join(text for kind, text in blocks if kind == "console")):
        found += [[]] if " -d" in command else []
        found[-1].append((command.removeprefix("pyredis "), VARYING.sub("...", output)))
    return found


@pytest.fixture
def background(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A private place for groups that run in the background. They are stopped after the test."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    yield
    if homes(tmp_path):
        pyredis_up("stop")


def squeezed(text: str) -> str:
    """Return a text without the padding of its columns, whose widths depend on their contents."""
    return re.sub(" +", " ", text).lstrip()


def prints(capsys: pytest.CaptureFixture[str], command: str, expected: str) -> None:
    """Run a command, and require that its output begins with the expected text.

    A command that only reads is repeated until its output matches.
    """
    pattern = squeezed(expected).rstrip().rstrip(".") + "..."
    is_repeated = re.search("^why|^up logs|^up status| GET | LIST", command)
    deadline_s = time.monotonic() + LIMIT_S
    while True:
        cli.main(command.split(), "pyredis")
        output = "".join(capsys.readouterr())
        if matches(pattern, squeezed(output)):
            return
        if not is_repeated or time.monotonic() > deadline_s:
            pytest.fail(f"$ {command}\n{output}")
        time.sleep(0.1)


@pytest.mark.slow
@pytest.mark.usefixtures("background")
@pytest.mark.parametrize("session", sessions(), ids=lambda session: session[0][0].split()[1])
def test_commands_of_the_manual(
    session: list[tuple[str, str]], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for command, expected in session:
        if command.startswith("up partition"):  # a reader is slower than the client's reconnection
            prints(capsys, "up node-1: CLIENT LIST", "...cmd=setbit")
        prints(capsys, command.replace(" -d", f" -d --port {free_group_port()}"), expected)
    assert not homes(tmp_path)
    until(lambda: not processes_of(tmp_path), LIMIT_S)


@pytest.mark.slow
@pytest.mark.usefixtures("background")
def test_actions_affect_replication(capsys: pytest.CaptureFixture[str]) -> None:
    start = f"up sentinel -d --port {free_group_port()} --sentinels 1 --replicas 1 --down-after 1m"
    for command, expected in [
        (f"{start} --requirepass secret", "...password='secret'"),
        ("up status", "...replica of node-1 ... up"),
        ("up heal", "The network has no fault"),
        ("up hold primary to node-2", "In effect: hold node-1 to node-2"),
        ("up node-1: SET k 1", "OK"),
        ("up restart sentinel-1", "sentinel-1 is running"),
        ("up node-2: EXISTS k", "0"),
        ("up release node-1 to node-2", "The network is healed"),
        ("up node-2: GET k", "1"),
        ("up cut node-1 node-2", "The connections are reset"),
        ("up logs node-2", "...Successful partial resynchronization"),
        ("up partition node-2", "In effect: partition node-2"),
        ("up restart node-2", "node-2 is running"),  # it must not get past the partition
        ("up node-1: SET k 2", "OK"),
        ("up node-2: INFO replication", "...master_link_status:down"),
        ("up heal", "The network is healed"),
        ("up node-2: GET k", "2"),
        ("up start node-1", "node-1 is running; try: pyredis up restart node-1"),
        ("up kill node-9", "pyredis up kill: expected one of node-1, node-2, sentinel-1, found"),
        ("up load rate 0", "pyredis up load: expected a number from 1 to 999, found '0'"),
        ("up node-1: ACL SETUSER default -shutdown", "OK"),
        ("up restart node-1", "node-1 refuses to shut down: NOPERM"),
        ("up pause node-2", "node-2 is paused"),
        ("up stop {node-2,sentinel-1}", "node-2 is stopped\nsentinel-1 is stopped"),
        (
            "why node-1",
            "Group mymaster: no member has answered\n"
            "  sentinel-1 did not answer: Connection refused",
        ),
    ]:
        prints(capsys, command, expected)
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):  # the process has exited meanwhile
            line = path.read_bytes().replace(b"\0", b" ")
            assert f"{start} --requirepass".encode() not in line, "other users could read it"


@pytest.mark.slow
@pytest.mark.usefixtures("background")
def test_a_node_that_shutdown_cannot_reach_still_saves(capsys: pytest.CaptureFixture[str]) -> None:
    for command, expected in [
        (f"up -d --port {free_group_port()}", "..."),
        ("up node-1: CONFIG SET shutdown-on-sigterm save", "OK"),
        ("up node-1: SET k 1", "OK"),
        (f"up node-1: CONFIG SET port {free_group_port()}", "OK"),
        ("up restart node-1", "node-1 is running"),
        ("up node-1: GET k", "1"),
    ]:
        prints(capsys, command, expected)


@pytest.mark.slow
@pytest.mark.usefixtures("background")
def test_failure_to_start_in_the_background_is_reported(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    command = f"up -d --port {free_group_port()} --aclfile missing.acl"
    prints(capsys, command, "node-1 cannot start: correct the setting...missing.acl")
    assert not homes(tmp_path)


@pytest.mark.needs("chromium")
@pytest.mark.usefixtures("background")
def test_page_follows_the_group(capsys: pytest.CaptureFixture[str]) -> None:
    api = pytest.importorskip("playwright.sync_api", reason="needs the extra 'browser'")
    options = (
        f"-d --web --load --port {free_group_port()} --sentinels 1 --replicas 1 --down-after 3s"
    )
    assert pyredis_up("sentinel", *options.split()) == 0
    (url,) = re.findall(r"http://\S+", capsys.readouterr().out)
    problems: list[object] = []
    with api.sync_playwright() as playwright:
        page = playwright.chromium.launch(executable_path=shutil.which("chromium")).new_page()
        page.on("console", lambda message: problems.append(message.text))
        page.on("pageerror", lambda error: problems.append(error))
        page.on("request", lambda each: "//127.0.0.1:" in each.url or problems.append(each.url))
        page.goto(url)
        page.wait_for_selector(".card:has-text('follows node-1')")
        assert pyredis_up("kill", "primary") == 0
        page.wait_for_selector(".card:has-text('writes to node-2')")
        page.wait_for_selector(".outage:has-text('without service for client')")
        page.click("button.event:has-text('promotion of node-2')")
        page.wait_for_selector(".causes .event:has-text('marked node-1 as down')")
        # A real run cannot be repeated without the kill, so the page must not call that a cause.
        assert "These events came before it" in page.inner_text(".inspector")
        assert page.locator(".inspector .because").count() == 0
        page.wait_for_selector("button.rule:has-text('failover.py')")
        assert not problems
        assert pyredis_up("stop") == 0
        page.wait_for_selector(".disconnected:has-text('The group has stopped')")
        assert page.is_visible(".causes")


@pytest.mark.slow
@pytest.mark.usefixtures("background")
def test_the_page_cannot_change_the_group(capsys: pytest.CaptureFixture[str]) -> None:
    assert pyredis_up("-d", "--web", f"--port={free_group_port()}") == 0
    ((url, token),) = re.findall(r"(http://\S+/)\?token=(\S+)", capsys.readouterr().out)
    for request in (
        {"type": "run", "scenario": "nodes n1\nconfig n1: dir /"},
        {"type": "add-steps", "time": 0, "actions": ["kill node-1"]},
        {"type": "act", "action": "node-1: MIGRATE 192.0.2.1 1 k 0 1"},
    ):
        body, headers = json.dumps(request).encode(), {"Authorization": f"Bearer {token}"}
        with urlopen(Request(f"{url}api", body, headers)) as response:
            answer = json.load(response)
        assert [*answer] == ["story"]
        assert not [each for each in answer["story"]["events"] if each["type"] == "fault"]


def test_python_dash_m_runs_the_commands_of_pyredis(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "pyredis", "up", "status"]
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    done = subprocess.run(command, capture_output=True, text=True, cwd=ROOT, env=environment)
    assert (done.returncode, done.stderr[:20]) == (1, "No group is running.")
