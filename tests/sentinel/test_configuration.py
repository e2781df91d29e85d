"""sentinel.conf: the same errors, the same lines, and each program reads the file of the other."""

import random
import shutil
import subprocess
from pathlib import Path

import pytest

from pyredis.base.interfaces.machine import Tick
from pyredis.base.interfaces.system import ManualClock
from pyredis.config.config import Config, LineError, SentinelLine
from pyredis.config.file import DiskFiles, Loader, parse_command_line, rewrite_file
from pyredis.local import free_port
from pyredis.protocol.quoting import split_args
from pyredis.protocol.resp import Error
from pyredis.sentinel.configuration import write
from pyredis.sentinel.machine import SAVE_DELAY_MS, Sentinel
from pyredis.sentinel.model import identity
from pyredis.sentinel.model.actions import Resolve, Resolved
from pyredis.sentinel.model.info import read
from pyredis.sentinel.model.settings import Settings
from pyredis.sentinel.server import admin
from tests.sentinel.groups import redis_sentinel
from tests.sentinel.solo import Solo

REDIS_SENTINEL = shutil.which("redis-sentinel")
real = pytest.mark.needs("redis-sentinel")
ID, OTHER = "5" * 40, "6" * 40
M = "sentinel monitor m 127.0.0.1 6379 2\n"


class Environment:
    def can_run(self, path: str) -> bool:
        return path == "/bin/true"


def parse(text: str) -> list[SentinelLine]:
    found = []
    for number, line in enumerate(text.split("\n"), 1):
        words = [word.decode() for word in split_args(line.encode())]
        if len(words) > 1 and words[0].lower() == "sentinel":
            found.append(SentinelLine(number, line, tuple(words[1:])))
    return found


def load(lines: list[SentinelLine]) -> Sentinel:
    sentinel = Sentinel(Settings(my_id=ID), ManualClock(), random.Random(1), Environment())
    sentinel.load(0, lines)
    return sentinel


BAD = [
    "sentinel foo",
    "sentinel monitor m 127.0.0.1 6379",
    "sentinel monitor m 127.0.0.1 6379 0",
    "sentinel monitor m 127.0.0.1 99999 1",
    "sentinel monitor m 127.0.0.1 65536 1",
    "sentinel monitor m 127.0.0.1 -1 1",
    "sentinel monitor m nowhere 6379 1",
    M + M,
    "sentinel down-after-milliseconds m 5",
    M + "sentinel down-after-milliseconds m 0",
    M + "sentinel failover-timeout m -1",
    M + "sentinel notification-script m /nofile",
    M + "sentinel client-reconfig-script m /nofile",
    M + "sentinel auth-pass m",
    M + "sentinel auth-pass m a b",
    "sentinel myid abc",
    f"sentinel myid {ID}5",
    M + "sentinel known-replica m nowhere 5",
    M + "sentinel known-replica m 1.2.3.4 99999",
    M + "sentinel known-slave m 1.2.3.4 5\nsentinel known-replica m 1.2.3.4 5",
    M + "sentinel known-sentinel m 1.2.3.4 5 abc\nsentinel known-sentinel m 1.2.3.4 5 abc",
    M + "sentinel rename-command m CONFIG a\nsentinel rename-command m config b",
    M + "sentinel rename-command x CONFIG a",
    M + "sentinel announce-ip",
    M + "sentinel resolve-hostnames maybe",
    M + "sentinel announce-hostnames x",
    M + "sentinel deny-scripts-reconfig x",
    M + "sentinel master-reboot-down-after-period m -1",
    M + "sentinel quorum m 1",
]


@real
def test_errors_are_those_of_redis_sentinel(tmp_path: Path) -> None:
    """Each mistake in sentinel.conf is reported with the same line and reason as by Redis."""
    for text in BAD:
        path = tmp_path / "s.conf"
        path.write_text(f"port 1\n{text}\n")
        done = subprocess.run(
            [str(REDIS_SENTINEL), path], capture_output=True, text=True, timeout=10, check=False
        )
        with pytest.raises(LineError) as caught:
            load(parse(path.read_text()))
        line = caught.value.line
        report = f"at line {line.number}\n>>> '{line.text}'\n{caught.value}\n"
        assert report in done.stderr + done.stdout, text


def test_what_redis_sentinel_rejects_is_rejected_at_its_line() -> None:
    for text in BAD:
        lines = parse(text)
        with pytest.raises(LineError) as caught:
            load(lines)
        assert caught.value.line == lines[-1]


FULL = f"""\
# what people wrote
port PORT
sentinel monitor one 127.0.0.1 1 2
sentinel resolve-hostnames yes
sentinel down-after-milliseconds one 5000
sentinel failover-timeout one 60000
sentinel parallel-syncs one 3
sentinel notification-script one /bin/true
sentinel auth-pass one secret

sentinel master-reboot-down-after-period one 7
sentinel config-epoch one 5
sentinel leader-epoch one 7
sentinel current-epoch 9
sentinel known-replica one 127.0.0.1 3
sentinel known-sentinel one 127.0.0.1 4 {OTHER}
sentinel rename-command one CONFIG zz
sentinel announce-ip 10.0.0.1
sentinel sentinel-user u
sentinel sentinel-pass p
sentinel deny-scripts-reconfig no
sentinel myid {ID}
"""


def rewritten(path: Path) -> list[str]:
    """Return the lines of a file after pyredis has rewritten it."""
    config = Config("/")
    Loader(config, DiskFiles(), "Redis", "", sentinel=True).load(parse_command_line([str(path)]))
    rewrite_file(str(path), config, DiskFiles(), sentinel=write(load(config.sentinel_lines)))
    return path.read_text().splitlines()


def own(lines: list[str]) -> list[str]:
    """Return the lines of a configuration file that start with ``sentinel``."""
    return [line for line in lines if line.startswith("sentinel")]


@real
def test_a_file_is_rewritten_as_by_redis_sentinel(tmp_path: Path) -> None:
    """The lines are in the same order, whichever program wrote the file before."""
    port = free_port()
    theirs, ours = tmp_path / "theirs.conf", tmp_path / "ours.conf"
    for text in (FULL, f"port PORT\n{M}sentinel myid {ID}"):
        for path in (theirs, ours):
            path.write_text(text.replace("PORT", str(port)))
        for _ in range(2):
            with redis_sentinel(theirs, port) as client:
                assert client("SENTINEL", "FLUSHCONFIG") == b"OK"
            expected, got = theirs.read_text().splitlines(), rewritten(ours)
            border = expected.index("# Generated by CONFIG REWRITE")
            assert got[:border] == expected[:border]
            assert own(got) == own(expected)


@real
def test_redis_sentinel_reads_our_file(tmp_path: Path) -> None:
    port = free_port()
    path = tmp_path / "s.conf"
    path.write_text(FULL.replace("PORT", str(port)))
    rewritten(path)
    rewritten(path)
    with redis_sentinel(path, port) as client:
        one = client("SENTINEL", "MASTER", "one")
        facts = dict(zip(one[::2], one[1::2], strict=True))
        assert facts[b"config-epoch"] == b"5"
        assert facts[b"num-slaves"] == facts[b"num-other-sentinels"] == b"1"
        assert client("SENTINEL", "MYID") == ID.encode()
        vote = client("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "127.0.0.1", 1, 7, "x")
        assert vote[1:] == [b"*", 7], "an earlier vote is kept"


GLOBAL_SETTINGS = [
    "resolve-hostnames yes",
    "announce-hostnames yes",
    'announce-ip "10.0.0.9"',
    "announce-port 65535",
    "sentinel-user peer",
    "sentinel-pass word",
]
GROUP_SETTINGS = [
    "down-after-milliseconds m 1",
    "failover-timeout m 2",
    "parallel-syncs m 3",
    "master-reboot-down-after-period m 4",
    "notification-script m /bin/true",
    "client-reconfig-script m /bin/true",
    "auth-user m name",
    "auth-pass m secret",
    "rename-command m CONFIG other",
]
OTHER_LINES = [
    f"myid {OTHER}",
    "deny-scripts-reconfig no",
    "current-epoch 8",
    "config-epoch m 6",
    "leader-epoch m 7",
    "known-replica m ::1 65535",
    f"known-sentinel m 10.0.0.3 0 {OTHER}",
]
TWO_GROUPS = f"sentinel monitor first 127.0.0.1 1 1\n{M}sentinel current-epoch 7\n"


def written(sentinel: Sentinel) -> set[str]:
    return {line.removeprefix("sentinel ") for _, line in write(sentinel)}


def test_each_line_is_written_as_it_was_read_and_changes_no_other() -> None:
    before = written(load(parse(TWO_GROUPS)))
    for line in (*GLOBAL_SETTINGS, *GROUP_SETTINGS, *OTHER_LINES):
        assert written(load(parse(f"sentinel {line}\n{TWO_GROUPS}"))) - before == {line}


def test_lines_with_a_default_or_an_obsolete_form_are_accepted_and_dropped() -> None:
    for line in (
        "DOWN-AFTER-MILLISECONDS m 30000",
        "failover-timeout m 180000",
        "parallel-syncs m 1",
        "master-reboot-down-after-period m 0",
        "known-sentinel m 10.0.0.3 26379",
    ):
        assert written(load(parse(f"{M}sentinel {line}"))) == written(load(parse(M)))


def test_users_survive_a_rewrite_and_a_restart() -> None:
    solo = Solo("user operator on >secret +@all", replicas=0)
    solo.restart()
    assert solo("AUTH operator secret") == b"OK"


def test_each_setting_that_a_command_changes_is_in_the_file_at_its_reply() -> None:
    solo = Solo("sentinel deny-scripts-reconfig no", replicas=0)
    for line in (*GLOBAL_SETTINGS, *GROUP_SETTINGS):
        before = set(solo.shell.saved)
        words = line.replace(" m ", " ").replace('"', "")
        solo.do(f"CONFIG SET {words}" if line in GLOBAL_SETTINGS else f"SET m {words}")
        assert set(solo.shell.saved) - before == {f"sentinel {line}"}


def test_set_saves_the_options_before_an_invalid_one() -> None:
    solo = Solo(replicas=0)
    assert solo("SENTINEL SET m parallel-syncs 3 quorum 0").startswith(b"ERR Invalid argument")
    assert "sentinel parallel-syncs m 3" in solo.shell.saved


def test_a_generated_id_survives_a_restart() -> None:
    solo = Solo(replicas=0)
    solo.shell.saved = []
    solo.restart()
    generated = solo("SENTINEL MYID")
    solo.restart()
    assert solo("SENTINEL MYID") == generated


def test_each_change_of_the_members_reaches_the_file() -> None:
    solo = Solo(replicas=0, peers=1)
    [peer] = solo.peers
    solo.primary.info["slave0"] = "ip=10.0.0.2,port=7002,state=online"
    solo.restart()
    assert "sentinel known-replica m 10.0.0.2 7002" in solo.shell.saved
    peer.kill()
    peer.port += 1
    peer.announce(solo.primary, epoch=0)
    solo.run(SAVE_DELAY_MS)
    assert f"sentinel known-sentinel m {peer.address} {peer.run_id}" in solo.shell.saved
    solo("SENTINEL RESET m")
    assert not any(line.startswith("sentinel known-") for line in solo.shell.saved)


def test_protected_mode_is_off_by_default() -> None:
    assert "protected-mode no" in Solo(replicas=0).shell.saved


def test_the_log_level_changes_only_when_it_is_set() -> None:
    solo = Solo("loglevel warning", replicas=0)
    for setting, level in (("announce-port 1", "warning"), ("loglevel debug", "debug")):
        solo.do(f"CONFIG SET {setting}")
        assert f"loglevel {level}" in solo.shell.saved


@pytest.mark.parametrize("option", ["config-epoch", "leader-epoch"])
def test_the_current_epoch_is_at_least_each_epoch_of_a_group(option: str) -> None:
    assert "current-epoch 9" in written(load(parse(f"{TWO_GROUPS}sentinel {option} m 9")))


def test_values_with_spaces_survive_a_rewrite() -> None:
    """Values with spaces can be read back after a rewrite; Redis 7.0 writes them unquoted and
    fails.
    """
    text = M + 'sentinel auth-pass m "a b\\"c"\nsentinel monitor "m 2" 127.0.0.1 5 1'
    first = load(parse(text))
    again = load(parse("\n".join(line for _, line in write(first))))
    assert again.groups["m"].settings.auth_pass == 'a b"c'
    assert "m 2" in again.groups
    assert write(again) == write(first)


def answer_lookups(sentinel: Sentinel) -> None:
    for action in sentinel.take():
        if isinstance(action, Resolve):
            found = ("127.0.0.1",) if action.name == "localhost" else ()
            sentinel.handle(0, Resolved(action.name, found))


def assert_it_starts_again(sentinel: Sentinel) -> None:
    again = load(parse("\n".join(line for _, line in write(sentinel))))
    assert write(again) == write(sentinel)


ODD_WORDS = ("localhost", "nowhere", 'a"b', "'", "#", "\\", "65536", "9" * 19, "0", "::1")


@pytest.mark.parametrize("odd", ODD_WORDS)
def test_no_hello_makes_the_file_unreadable(odd: str) -> None:
    usual = ["127.0.0.1", "26380", OTHER, "3", "m", "127.0.0.1", "6380", "3"]
    for at in range(len(usual)):
        sentinel = load(parse(M))
        sentinel.on_hello(0, ",".join([*usual[:at], odd, *usual[at + 1 :]]).encode())
        assert_it_starts_again(sentinel)
        answer_lookups(sentinel)
        assert "resolve-hostnames" not in str(write(sentinel))
        assert_it_starts_again(sentinel)


@pytest.mark.parametrize("odd", ODD_WORDS)
def test_no_replica_makes_the_file_unreadable(odd: str) -> None:
    sentinel = load(parse(M + "sentinel known-replica m 127.0.0.1 5"))
    info = f"role:master\nslave0:ip={odd},port=5\nslave1:ip=127.0.0.1,port={odd}"
    group = sentinel.groups["m"]
    group.primary.report = read(info.encode())
    identity.discover(group, 0)
    assert_it_starts_again(sentinel)
    answer_lookups(sentinel)
    assert "resolve-hostnames" not in str(write(sentinel))
    assert_it_starts_again(sentinel)


def test_no_setting_makes_the_file_unreadable() -> None:
    text = M + f"sentinel resolve-hostnames yes\nsentinel known-sentinel m nowhere 5 {OTHER}"
    sentinel = load(parse(text))
    for words in (["failover-timeout", str(1 << 62)], ["rename-command", "a b", "c d"]):
        admin.set_options(sentinel, 0, "m", words)
        assert_it_starts_again(sentinel)
    with pytest.raises(Error, match="'nowhere' has no address"):
        admin.set_settings(sentinel, 0, ["resolve-hostnames", "no"])
    assert_it_starts_again(sentinel)
    sentinel.start(0)
    sentinel.step(0, Resolved("nowhere", ("10.0.0.1",)))
    sentinel.step(100, Tick())
    assert_it_starts_again(sentinel)
    admin.set_settings(sentinel, 100, ["resolve-hostnames", "no"])
    assert_it_starts_again(sentinel)


def test_global_settings_are_applied_first() -> None:
    text = "sentinel monitor m localhost 5 1\nsentinel resolve-hostnames yes"
    group = load(parse(text)).groups["m"]
    assert group.primary.host == "localhost"


@pytest.mark.parametrize(
    ("text", "value", "warns"),
    [("5000ms", 5000, True), ("60000.0", 60_000, True), ("1.8e+06", 1_800_000, False)],
)
def test_numbers_from_templates(text: str, value: int, warns: bool) -> None:
    lines = f'sentinel announce-port ""\nsentinel failover-timeout m {text}\n'
    sentinel = load(parse(f"{M}{lines}sentinel known-replica m 1.2.3.4 6380.0"))
    group = sentinel.groups["m"]
    assert (group.settings.failover_timeout_ms, sentinel.settings.announce_port) == (value, 0)
    assert list(group.replicas) == ["1.2.3.4:6380"]
    assert (f"'{text}' in the configuration is read as {value}" in str(sentinel.take())) == warns


def test_a_time_without_digits_is_reported_as_such() -> None:
    with pytest.raises(LineError, match="'soon' is not a number"):
        load(parse(M + "sentinel failover-timeout m soon"))
