"""``pyredis cluster reshard`` with atomic migrations, and the tools that report a stuck one.

The transcript ``atomic_reshard.txt`` has the cases that need scripted servers.
"""

from collections.abc import Callable, Iterator

import pytest

from pyredis import local
from pyredis.cluster.model.slots import tag_of
from pyredis.protocol.client.blocking import ResponseError
from pyredis.testing import Cluster
from pyredis.tools.cli import main
from pyredis.tools.cluster import atomic
from pyredis.tools.cluster.atomic import Patience
from pyredis.tools.cluster.tasks import Task, query_tasks, symptom
from pyredis.tools.cluster.views import query_view
from pyredis.tools.console import Progress
from tests.compat.behavior.servers import valkey_program

KEYS = [b"{%s}%d" % (tag_of(slot), number) for slot in range(10) for number in range(100)]
VALUE = b"v" * 1000  # The snapshot must be larger than the buffers on its way.
Capture = pytest.CaptureFixture[str]


def task(state: str, retries: int = 0, *, is_import: bool = True) -> Task:
    return Task("id", 0b11, "source", is_import, state, "cause", retries, 0, 0)


def test_which_tasks_are_stuck() -> None:
    assert "has failed once" in symptom(task("failed"), 0)
    assert "has failed 2 times" in symptom(task("accumulate-buffer", retries=2), 0)
    assert not symptom(task("accumulate-buffer", retries=1), 10**9)
    assert not symptom(task("auth-reply"), 15_000)
    assert "no key in 15 seconds" in symptom(task("auth-reply"), 15_001)
    assert "blocks SETSLOT" in symptom(task("failed", is_import=False), 0)
    assert not symptom(task("send-stream", retries=5, is_import=False), 10**9)


def test_an_attempt_that_receives_keys_is_never_cut_short() -> None:
    patience = Patience(10, now_s=0)
    assert not patience.why_exhausted(task("accumulate-buffer"), 1000, now_s=1)
    assert not patience.why_exhausted(task("failed"), 1000, now_s=2)
    second_attempt = task("accumulate-buffer", retries=1)
    for now_s in range(3, 100):
        assert not patience.why_exhausted(second_attempt, now_s, now_s)
    assert not patience.why_exhausted(second_attempt, 98, now_s=100)
    assert not patience.why_exhausted(second_attempt, 99, now_s=109)
    assert "no progress for 10 seconds" in patience.why_exhausted(second_attempt, 99, now_s=110)


@pytest.mark.parametrize("state", ["streaming-buffer", "wait-stream-eof"])
def test_an_attempt_that_applies_writes_is_left_to_the_timeouts_of_the_nodes(state: str) -> None:
    patience = Patience(10, now_s=0)
    assert [patience.why_exhausted(task(state), 5, now_s) for now_s in (1, 1000)] == ["", ""]


def test_attempts_that_fail_after_some_progress_do_not_go_on_for_ever() -> None:
    patience = Patience(10, now_s=0)
    attempts = [task("accumulate-buffer", retries) for retries in range(5)]
    reasons = [patience.why_exhausted(each, 5, now_s=4 * each.retries) for each in attempts]
    assert reasons == ["", "", "", "", "has failed 4 times"]


def test_a_cluster_inside_a_test_with_tls_and_a_password(capsys: Capture) -> None:
    with Cluster(password="secret", tls=True) as cluster:
        client = cluster.client()
        client.set(tag_of(0), "value")
        target = cluster.primaries[1]
        words = "cluster", "reshard", cluster.url, "--to", target.url, "--slots", "0", "--yes"
        assert main([*words, "--cacert", target.ca_file], "pyredis") == 0
        assert "key by key" not in capsys.readouterr().out
        assert cluster.primary_of(0) is target
        assert client.get(tag_of(0)) == b"value"


class Moving:
    """A cluster whose first primary has ``KEYS`` in the slots 0-9, which go to the second."""

    def __init__(self, cluster: local.LocalCluster, monkeypatch: pytest.MonkeyPatch) -> None:
        self.cluster = cluster
        self.source, self.target, self.third = (shard.primary for shard in cluster.shards)
        self._monkeypatch = monkeypatch
        with self.source.connect() as client:
            client.pipeline(("SET", key, VALUE) for key in KEYS)

    def tool(self, *words: str) -> int:
        """Run a tool, with the third primary's address as its last argument."""
        return main([*words, self.third.target.name], "pyredis")

    def reshard(self, *options: str) -> int:
        words = "--to", self.target.target.name, "--slots", "0-9", "--yes"
        return self.tool("cluster", "reshard", *words, *options)

    def slow_down(self) -> None:
        """Make the source's snapshot take ten seconds."""
        self.source.call("CONFIG", "SET", "rdb-key-save-delay", 10_000_000 // len(KEYS))

    def in_mid_move(self, action: Callable[[], object]) -> None:
        """Run an action once, when the tool shows that the first keys have arrived."""
        pending = [action]

        def show(progress: Progress, done: int, keys: int, note: str) -> None:
            if keys and pending:
                self.source.call("CONFIG", "SET", "rdb-key-save-delay", 0)
                pending.pop()()

        self.slow_down()
        self._monkeypatch.setattr(Progress, "show", show)

    def make_the_source_refuse(self) -> None:
        """Open another slot on the source, which then refuses every atomic migration."""
        self.source.call("CLUSTER", "SETSLOT", 20, "MIGRATING", self.third.node.run_id)

    def leave_a_failed_task(self) -> None:
        """Cancel a migration only on its target."""
        self.slow_down()
        self.target.call("CLUSTER", "MIGRATION", "IMPORT", 0, 9)
        local.wait_until(lambda: states(self.source) == ["send-bulk-and-stream"])
        self.target.call("CLUSTER", "MIGRATION", "CANCEL", "ALL")
        local.wait_until(lambda: states(self.source) == ["failed"])
        self.source.call("CONFIG", "SET", "rdb-key-save-delay", 0)


def states(node: local.Member) -> list[str]:
    with node.connect() as client:
        return [each.state for each in query_tasks(client)]


def has_all_keys(node: local.Member) -> bool:
    with node.connect() as client:
        return client.pipeline(("GET", key) for key in KEYS) == [VALUE] * len(KEYS)


def started(
    programs: list[tuple[local.Program, ...]], monkeypatch: pytest.MonkeyPatch
) -> Iterator[Moving]:
    directives = ["repl-diskless-sync-delay 0", "rdbcompression no"]
    with local.LocalCluster(programs, node_timeout_ms=5000, directives=directives) as cluster:
        yield Moving(cluster, monkeypatch)


@pytest.fixture(params=[pytest.param("pyredis", marks=pytest.mark.slow), "reference_server"])
def program(request: pytest.FixtureRequest) -> local.Program:
    is_own = request.param == "pyredis"
    return local.PYREDIS if is_own else (request.getfixturevalue(request.param),)


@pytest.fixture
def moving(program: local.Program, monkeypatch: pytest.MonkeyPatch) -> Iterator[Moving]:
    yield from started([(program,)] * 3, monkeypatch)


@pytest.fixture
def replicated(program: local.Program, monkeypatch: pytest.MonkeyPatch) -> Iterator[Moving]:
    yield from started([(program, program), (program, program), (program,)], monkeypatch)


@pytest.fixture
def mixed(reference_server: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[Moving]:
    redis = (reference_server,)
    yield from started([(local.PYREDIS,), (redis,), (redis,)], monkeypatch)


def test_a_source_gives_away_its_last_slot(moving: Moving, capsys: Capture) -> None:
    words = "--to", moving.target.target.name, "--slots", "0-5460,16000", "--yes"
    assert moving.tool("cluster", "reshard", *words) == 0
    assert capsys.readouterr().err == ""
    assert states(moving.target) == ["completed", "completed"]
    assert has_all_keys(moving.target)
    assert moving.source.call("ROLE")[0] == b"slave"
    assert moving.tool("cluster", "reshard", "--balance", "--yes") == 0
    assert states(moving.third) == ["completed", "completed"]
    assert has_all_keys(moving.third)


def test_different_programs_move_key_by_key(mixed: Moving, capsys: Capture) -> None:
    assert mixed.reshard() == 0
    assert "key by key: the two nodes run different programs" in capsys.readouterr().out
    assert states(mixed.target) == []
    assert has_all_keys(mixed.target)


@pytest.mark.needs("micromamba")
def test_an_old_replica_needs_a_move_key_by_key(
    monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    new, old = local.PYREDIS, valkey_program()
    for moving in started([(new, old), (new,), (new,)], monkeypatch):
        assert moving.reshard() == 0
        assert "has no CLUSTER MIGRATION" in capsys.readouterr().out
        assert has_all_keys(moving.target)
        with pytest.raises(ResponseError, match="cannot follow an atomic slot migration"):
            moving.source.call("CLUSTER", "MIGRATION", "IMPORT", 0, 0)


def test_a_user_without_the_permission_moves_key_by_key(moving: Moving, capsys: Capture) -> None:
    for node in moving.cluster.members:
        node.call("ACL", "SETUSER", "ada", "on", ">secret", "~*", "+@all", "-cluster|migration")
    assert moving.reshard("--user", "ada", "--pass", "secret") == 0
    assert "NOPERM" in capsys.readouterr().out
    assert states(moving.target) == []
    assert has_all_keys(moving.target)


def test_ctrl_c_cancels_on_both_nodes(moving: Moving, capsys: Capture) -> None:
    def interrupt() -> None:
        raise KeyboardInterrupt

    moving.in_mid_move(interrupt)
    assert moving.reshard() == 130
    assert "slots 0-9 is canceled" in capsys.readouterr().err
    assert states(moving.source) == states(moving.target) == ["canceled"]
    assert has_all_keys(moving.source)
    assert moving.reshard("--key-by-key") == 0
    assert states(moving.target) == ["canceled"]
    assert has_all_keys(moving.target)


def test_a_task_that_keeps_failing_is_canceled(
    moving: Moving, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    def count_keys(*arguments: object) -> int:
        moving.make_the_source_refuse()
        return len(KEYS)

    monkeypatch.setattr(atomic, "_count_keys", count_keys)
    assert moving.reshard("--timeout", "2") == 1
    assert "STABLE" in capsys.readouterr().err.partition("times. Its last error: ")[2]
    assert states(moving.target) == ["canceled"]
    assert has_all_keys(moving.source)


@pytest.mark.parametrize("way", [(), ("--key-by-key",)])
def test_no_slot_moves_to_a_primary_whose_replica_is_not_in_sync(
    replicated: Moving, way: tuple[str, ...], capsys: Capture
) -> None:
    replica = replicated.cluster.shards[1].replica
    replica_id = replica.call("CLUSTER", "MYID").decode()
    replica.call("CONFIG", "SET", "masterauth", "wrong")
    replica.call("CLIENT", "KILL", "TYPE", "master")
    assert replicated.reshard("--timeout", "1", *way) == 1
    assert f"{replica.target.name} has not synchronized" in capsys.readouterr().err
    replica.kill()
    assert replicated.reshard(*way) == 1
    problem, _, cure = capsys.readouterr().err.strip().partition(": pyredis ")
    assert "does not answer" in problem
    assert replica_id in cure
    assert has_all_keys(replicated.source)
    assert main([*cure.split(), "--yes"], "pyredis") == 0
    assert replicated.reshard(*way) == 0
    assert has_all_keys(replicated.target)


def test_a_move_outlasts_a_failover_of_its_source(replicated: Moving, capsys: Capture) -> None:
    shard = replicated.cluster.shards[0]

    def fail_over() -> None:
        shard.primary.kill()
        shard.replica.call("CLUSTER", "FAILOVER", "FORCE")

    local.wait_until(lambda: shard.replica.call("DBSIZE") == len(KEYS))
    replicated.in_mid_move(fail_over)
    words = "--to", replicated.target.target.name, "--slots", "0-9,16000", "--yes"
    assert replicated.tool("cluster", "reshard", *words) == 0
    assert "starts again after" in capsys.readouterr().err
    assert has_all_keys(replicated.target)
    assert states(replicated.target) == ["completed", "completed"]


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_failover_of_the_target_leaves_no_task(replicated: Moving, is_killed: bool) -> None:
    shard = replicated.cluster.shards[1]

    def fail_over() -> None:
        if is_killed:
            shard.primary.kill()
        shard.replica.call("CLUSTER", "FAILOVER", "FORCE")

    def is_replaced() -> bool:
        with replicated.third.connect() as client:
            return bool(query_view(client).lines[shard.replica.node.run_id].slots)

    replicated.in_mid_move(fail_over)
    assert replicated.reshard() == 1
    assert states(replicated.source) == ["canceled"]
    local.wait_until(is_replaced)
    assert has_all_keys(replicated.source)
    replicated.target = shard.replica
    assert replicated.reshard() == 0
    assert has_all_keys(shard.replica)


def test_a_failed_task_is_reported_and_canceled(moving: Moving, capsys: Capture) -> None:
    moving.leave_a_failed_task()
    assert moving.tool("cluster", "check") == 1
    report = " ".join(capsys.readouterr().out.split())
    assert f"On {moving.source.target.name}: The export of slots 0-9 has failed" in report
    assert moving.reshard("--key-by-key") == 0
    assert "Cancel it first?" in capsys.readouterr().out
    assert has_all_keys(moving.target)
    assert moving.tool("cluster", "check") == 0


def test_a_failing_import_is_reported_and_repaired(moving: Moving, capsys: Capture) -> None:
    def failures() -> int:
        with moving.target.connect() as client:
            return query_tasks(client)[0].failures

    moving.make_the_source_refuse()
    moving.target.call("CLUSTER", "MIGRATION", "IMPORT", 0, 9)
    local.wait_until(lambda: failures() > 2)
    is_pyredis = "pyredis_version" in moving.target.info("server")
    for tool in ("doctor", "why") if is_pyredis else ("doctor",):
        moving.tool(tool)
        report = " ".join(capsys.readouterr().out.split())
        assert "slot migration is stuck" in report
        assert "STABLE" in report.partition("keeps starting again. Its last error: ")[2]
    assert moving.tool("cluster", "check", "--repair") == 0
    assert states(moving.target) == ["canceled"]
    local.wait_until(lambda: moving.tool("cluster", "check") == 0)
    assert has_all_keys(moving.source)
