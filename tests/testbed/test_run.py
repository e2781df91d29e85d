"""Scenarios on real processes. They are short, because they run in real time."""

import os
import select
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.world.trace import Record, Trace
from pyredis.protocol.client.replies import Failure
from pyredis.testbed.proxies.addresses import PORT, RealAddresses
from pyredis.testbed.proxies.proxy import ProxyLink
from pyredis.testbed.run import RealRun, Setup, run_real
from pyredis.testbed.story import record_real
from pyredis.tools.lab import main
from tests.soak import real_scenarios
from tests.support import REDIS_SERVER

pytestmark = pytest.mark.linux("real processes use several loopback addresses")

PATIENCE_S = 30
needs_redis = pytest.mark.needs("redis-server")

TEXT = """\
nodes a b
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
network delay 0ms..2ms
network buffer 64kb
load w to a rate 20 from 200ms until 3s wait 1 100ms
expect at 900ms b INFO replication master_link_status == up
at 1s partition a from {b}
at 1s a/x: SET k v -> set
at 1100ms a/x: WAIT 1 200 -> waited
expect at 1400ms reply waited == 0
at 1500ms heal
at 2s cut a b
at 2s pause b
at 2300ms resume b
at 2500ms kill b
at 2600ms start b
expect reply set == OK
always until 1s up a
eventually from 3s within 15s equal a b
eventually from 3s within 15s offsets a b
expect b INFO replication master_link_status == up
expect a: GET k == v
expect log a contains "Ready to accept connections"
expect full-syncs >= 1
expect lost-writes == 0
expect acked > 5
end 4s
"""


@pytest.mark.slow
def test_the_same_scenario_holds_on_real_processes_and_in_the_simulator(tmp_path: Path) -> None:
    scenario = parse_scenario(TEXT)
    simulated = Simulation(scenario, 1).run()
    assert simulated.succeeded, simulated.violations
    records: list[Record] = []
    setup = Setup(keep=tmp_path / "kept", patience_s=PATIENCE_S)
    outcome = run_real(scenario, 1, setup, Trace(on_record=records.append))
    assert outcome.succeeded, outcome.violations
    assert {record[1] for record in records} >= {"fault", "ask", "ack", "open", "close", "data"}
    assert (tmp_path / "kept" / "b" / "log").exists()


def run(text: str, patience_s: float = PATIENCE_S) -> Outcome:
    """Run a scenario on real processes, using redis-server if available, as it starts faster."""
    scenario = parse_scenario(text)
    programs = dict.fromkeys(scenario.nodes, (REDIS_SERVER,)) if REDIS_SERVER else {}
    return run_real(scenario, 1, Setup(programs=programs, patience_s=patience_s))


@pytest.mark.slow
def test_lost_writes_are_counted_with_the_password_of_the_client() -> None:
    outcome = run(
        'nodes a\nconfig a: requirepass secret\nconfig a: save ""\n'
        "load w to a rate 20 from 100ms until 1s password secret\n"
        "expect at 1200ms lost-writes == 0\nat 1300ms kill a\nat 1400ms start a\nend 2s"
    )
    assert outcome.succeeded, outcome.violations
    assert outcome.counters["lost-writes"] == outcome.counters["acked"] > 0


def holds(text: str, folder: Path, *servers: str) -> bool:
    (folder / "s.txt").write_text(text)
    options = ["--real", f"--patience={PATIENCE_S}", *(f"--server={each}" for each in servers)]
    return main(["run", str(folder / "s.txt"), *options]) == 0


@needs_redis
def test_pyredis_and_redis_sentinels_fail_over_together(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    text = """
        nodes a b
        config b: replicaof {a}
        config *: repl-diskless-sync-delay 0
        sentinels s t
        monitor m a quorum 3 down-after 2s failover-timeout 3s
        load x to m rate 20 from 300ms mix none
        expect at 0s s: SENTINEL MASTER m contains "num-slaves 1 num-other-sentinels 1"
        expect at 0s t: SENTINEL GET-MASTER-ADDR-BY-NAME m == "a 6379"
        expect at 0s t: SENTINEL REPLICAS m contains "name b:6379"
        at 100ms s: SENTINEL SET m quorum 2
        at 100ms partition a
        expect at 200ms primary m == b
        expect log t contains "+switch-master m a 6379 b 6379"
        eventually within 30s lost-writes == 0
        end 300ms
    """
    assert holds(text, tmp_path, "redis-server", "t=redis-server")
    printed = capsys.readouterr()
    assert "late by" in printed.out
    assert printed.err.startswith("0 of 0.3 s: "), "progress, and no warning"


@needs_redis
@pytest.mark.parametrize("keeps_time", [False, True])
def test_an_outage_includes_the_grace_period_or_says_that_it_does_not(keeps_time: bool) -> None:
    text = "nodes a\nload w to a from 0s mix none\nat 100ms kill a\nexpect at 800ms up a\nend 99s"
    setup = Setup({"a": (str(REDIS_SERVER),)}, patience_s=0.5, keeps_time=keeps_time)
    [*_, outage] = record_real(parse_scenario(text), 1, setup, Trace()).story["outages"]
    assert outage["until"] >= (1_250_000 if keeps_time else 800_000)
    assert ("the clock was stopped" in outage.get("note", "")) != keeps_time


@needs_redis
def test_a_cluster_of_pyredis_and_redis_is_repaired(tmp_path: Path) -> None:
    text = """
        cluster 2 x 1
        load w to slot 0 rate 20 from 0s mix none
        expect at 0s a1: SET {3560}k v == OK
        at 10ms reshard 0 to b1 steps 2
        expect at 100ms a1: CLUSTER NODES contains "[0->-"
        at 200ms repair
        expect owner 0 == b1
        expect a1: GET {3560}k == "(error) MOVED 0 10.0.0.2:6379"
        expect b1: GET {3560}k == v
        eventually within 30s lost-writes == 0
        end 300ms
    """
    assert holds(text, tmp_path, "b1=redis-server")


@pytest.mark.slow
def test_lost_writes_are_those_that_the_primary_lacks() -> None:
    """The client writes to a replica, and the only primary has just its first three writes."""
    scenario = """
        nodes a b
        load w to a rate 100 from 0s mix none
        expect at 0s b: BITFIELD ledger:w SET u8 0 224 == 0
        eventually within 30s acked > 9
        end 1ms
    """
    assert run(scenario).counters["lost-writes"] == 0
    outcome = run(f"{scenario}\nconfig a: replicaof 127.0.0.1 1\nconfig a: replica-read-only no")
    assert outcome.succeeded, outcome.violations
    assert (outcome.lost[0].numbers[0], outcome.lost[0].why) == (3, "not on b")
    assert outcome.counters["lost-writes"] == outcome.counters["acked"] - 3


def test_lost_writes_cannot_be_checked_without_a_primary() -> None:
    text = """
        nodes a
        config a: replicaof 127.0.0.1 1
        config a: replica-read-only no
        load w to a rate 100 from 0s mix none
        eventually within 30s acked > 0
        expect lost-writes == 0
        end 1ms
    """
    assert "cannot check the writes of w" in run(text, 0).violations[0].text


@pytest.mark.slow
def test_a_disk_is_filled_and_erased() -> None:
    outcome = run("""
        nodes a
        expect at 0s a: SET k v == OK
        at 10ms fill-disk a
        expect at 10ms a: SAVE contains (error)
        at 20ms free-disk a
        expect at 20ms a: SAVE == OK
        at 30ms kill a
        at 30ms start a
        expect at 30ms a: GET k == v
        at 40ms kill a
        at 40ms erase a
        at 40ms start a
        expect a: GET k == (nil)
        end 40ms
    """)
    assert outcome.succeeded, outcome.violations


def test_replies_have_the_addresses_of_the_simulator() -> None:
    scenario = parse_scenario("nodes a")
    with closing(RealAddresses(scenario)) as addresses, closing(RealAddresses(scenario)) as others:
        own, other = addresses["a"].address, others["a"].address
        reply = [own.encode(), PORT, PORT, [f"{own}:{PORT} {own}0 {other}".encode(), b"\xff"]]
        expected = [b"a", 6379, PORT, [f"a:6379 {own}0 {other}".encode(), b"\xff"]]
        assert addresses.as_simulated(reply) == expected
        assert type(addresses.as_simulated(Failure(f"MOVED 1 {own}:{PORT}"))) is Failure


@needs_redis
@pytest.mark.parametrize("name", ["SIGTERM", "SIGKILL"])
def test_no_server_outlives_a_lab_that_ends_during_a_restart(name: str, tmp_path: Path) -> None:
    (tmp_path / "s.txt").write_text("nodes a\nat 10ms restart a\nend 1h")
    os.mkfifo(tmp_path / "alive")  # The second server holds it open, until it ends.
    server = os.open(tmp_path / "alive", os.O_RDONLY | os.O_NONBLOCK)
    (tmp_path / "server.sh").write_text(
        f"test -e started && exec 3>{tmp_path}/alive && echo hangs now && exec sleep 600\n"
        'touch started\nexec redis-server "$@"'
    )
    command = [sys.executable, "-um", "pyredis.tools.cli", "lab", "run", tmp_path / "s.txt"]
    command += ["--real", "--verbose", "--server", f"sh {tmp_path}/server.sh"]
    settings = {**os.environ, "TMPDIR": str(tmp_path)}
    pipe = subprocess.PIPE  # the standard error stays open until the watchdog has finished
    with subprocess.Popen(command, stdout=pipe, stderr=pipe, env=settings) as lab:
        try:
            assert lab.stdout is not None
            assert any(b" hangs " in line for line in lab.stdout)
            assert not select.select([server], [], [], 0)[0]
        finally:
            lab.send_signal(signal.Signals[name])
        lab.communicate()
    has_ended = select.select([server], [], [], PATIENCE_S)[0]
    os.close(server)
    assert has_ended
    assert not list(tmp_path.glob("pyredis-lab-*"))


@pytest.mark.slow
def test_failures_are_printed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "s.txt"
    path.write_text("nodes a\nexpect at 100ms a: GET k == v\nend 5s\n")
    assert main(["run", str(path), "--real", "--patience", "0.1"]) == 1
    assert "expect at 100ms a: GET k == v: found '(nil)'" in capsys.readouterr().out


def test_a_server_that_crashed_is_reported() -> None:
    text = "nodes a\nconfig a: crash-log-enabled no\nat 0s a: DEBUG SEGFAULT\nend 1ms"
    assert run(f"{text}\nexpect down a").succeeded
    outcome = run(f"{text}\nalways until 30s up a")
    assert "a exited unexpectedly" in outcome.violations[-1].text


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "place", [(RealRun, "_run_batch"), (RealRun, "_on_reply"), (ProxyLink, "_transit")]
)
def test_an_internal_error_fails_the_run(
    place: tuple[type, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*arguments: object) -> None:
        raise ArithmeticError("planted")

    monkeypatch.setattr(*place, fail)
    outcome = run("nodes a\nload w to a rate 20 from 0s\nat 0s heal\nat 0s a: PING\nend 30s")
    assert "internal error in the lab: ArithmeticError('planted')" in str(outcome.violations[0])


@pytest.mark.parametrize(
    ("text", "options", "message"),
    [
        ("at 1s clock a +1h", [], "line 2: 'clock' is not supported on real processes: all"),
        ("", ["--without", "majority"], "--without cannot be combined with --real"),
        ("config a: no-such-directive 1", [], "s.txt, line 2: no-such-directive 1: Bad directive"),
        ("config a: no-such-directive 1", ["--server", "false", "--trust"], "a cannot start"),
        ("", ["--server", "z=redis-server"], "unknown node 'z'"),
        ("", ["--server", "a=/no/such/program"], "cannot run /no/such/program"),
        ("", ["--server", ""], "--server : no program given"),
        ("", ["--server", 'a="'], '--server a=": No closing quotation'),
        ("", ["--keep", "kept"], "--keep kept: a already exists"),
        ("", ["--keep", "s.txt"], "s.txt/a: Not a directory"),
    ],
)
def test_unsupported_scenarios_and_options_are_rejected(
    text: str,
    options: list[str],
    message: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    path = tmp_path / "s.txt"
    path.write_text(f"nodes a\n{text}\nend 1s\n")
    (tmp_path / "kept" / "a").mkdir(parents=True)
    monkeypatch.chdir(tmp_path)
    assert main(["run", str(path), "--real", *options]) == 2
    assert message in capsys.readouterr().err


@pytest.mark.slow
def test_a_delayed_link_delivers_late_and_in_order() -> None:
    text = """
        nodes a b
        config b: replicaof {a}
        config *: repl-diskless-sync-delay 0
        eventually from 0s within 100ms b INFO replication master_link_status == up
        at 1500ms delay a -> b 2s
        at 1600ms a: SET k first
        at 1700ms heal
        at 1800ms a: SET k second
        expect at 1900ms b: GET k == (nil)
        eventually from 2s within 5s b: GET k == second
        expect offsets a b
        end 2s
    """
    assert run(text).violations == []


@pytest.mark.slow
@pytest.mark.parametrize(("role", "verdict"), [("master", "holds"), ("slave", "FAILS")])
def test_the_long_job_understands_the_output_of_a_run(
    tmp_path: Path, role: str, verdict: str
) -> None:
    path = tmp_path / "role.txt"
    path.write_text(f"nodes a\nexpect a INFO replication role == {role}\nend 100ms\n")
    found, reasons = real_scenarios.judge(["--patience", "0"], path, servers="")
    assert found == verdict, reasons
    assert bool(reasons) == (verdict == "FAILS")
