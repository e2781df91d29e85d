"""Sentinel's commands: the same requests to redis-sentinel and to ours, and equal replies."""

import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyredis.base.interfaces.machine import Lost
from pyredis.local import free_port
from pyredis.sentinel.model.actions import Resolved
from tests.sentinel.groups import redis_sentinel
from tests.support import DifferentialClient, EngineClient, NullArray
from tests.support.sentinel_node import ID, NAME, new_sentinel


@pytest.fixture
def client() -> EngineClient:
    return new_sentinel()[0]


@pytest.fixture
def both(tmp_path: Path, reference_server: str) -> Iterator[DifferentialClient]:
    """Send each command to both redis-sentinel and pyredis."""
    port = free_port()
    path = tmp_path / "sentinel.conf"
    path.write_text(f"port {port}\nsentinel myid {ID}\nsentinel monitor {NAME} 127.0.0.1 1 2\n")
    with redis_sentinel(path, port, reference_server) as real:
        yield DifferentialClient(real, new_sentinel()[0])


REQUESTS = """
    PING | PING x | ECHO x | SELECT 0 | GET a | CONFIG GET port | MULTI | QUIT | RESET | ROLE
    COMMAND COUNT | PUBLISH c m | PUBLISH __sentinel__:hello x | SUBSCRIBE
    SENTINEL | SENTINEL FOO | SENTINEL MYID | SENTINEL MYID x | SENTINEL MASTERS x
    SENTINEL MASTER | SENTINEL MASTER x | SENTINEL REPLICAS x | SENTINEL SLAVES mymaster
    SENTINEL SENTINELS x | SENTINEL SENTINELS mymaster
    SENTINEL GET-MASTER-ADDR-BY-NAME x | SENTINEL GET-MASTER-ADDR-BY-NAME mymaster
    SENTINEL CKQUORUM x | SENTINEL CKQUORUM mymaster
    SENTINEL INFO-CACHE | SENTINEL INFO-CACHE x | SENTINEL INFO-CACHE mymaster
    SENTINEL PENDING-SCRIPTS | SENTINEL FLUSHCONFIG | SENTINEL RESET x | SENTINEL REMOVE x
    SENTINEL FAILOVER x | SENTINEL FAILOVER mymaster
    SENTINEL CONFIG | SENTINEL CONFIG GET | SENTINEL CONFIG GET *-* | SENTINEL CONFIG GET announce-*
    SENTINEL CONFIG SET x | SENTINEL CONFIG SET x y | SENTINEL CONFIG FOO x
    SENTINEL CONFIG SET announce-port 1 announce-ip | SENTINEL CONFIG SET a 1 b
    SENTINEL CONFIG SET announce-port x | SENTINEL CONFIG SET announce-port 70000
    SENTINEL CONFIG SET announce-port 5 | SENTINEL CONFIG SET resolve-hostnames maybe
    SENTINEL CONFIG SET announce-ip 1.2.3.4 | SENTINEL CONFIG SET sentinel-pass p
    SENTINEL CONFIG GET *-* | SENTINEL CONFIG SET announce-hostnames yes
    SENTINEL DEBUG | SENTINEL DEBUG x | SENTINEL DEBUG x y | SENTINEL DEBUG ping-period 0
    SENTINEL DEBUG ping-period | SENTINEL DEBUG PING-period 500 info-period 700 | SENTINEL DEBUG
    SENTINEL SIMULATE-FAILURE | SENTINEL SIMULATE-FAILURE help | SENTINEL SIMULATE-FAILURE x
    SENTINEL MONITOR a | SENTINEL MONITOR a 127.0.0.1 1 0 | SENTINEL MONITOR a 127.0.0.1 x 1
    SENTINEL MONITOR a 127.0.0.1 70000 1 | SENTINEL MONITOR a nowhere 1 1
    SENTINEL MONITOR mymaster 127.0.0.1 1 1 | SENTINEL MONITOR a 127.0.0.1 1 x
    SENTINEL MONITOR a 127.0.0.1 1 -1 | SENTINEL MONITOR a 127.0.0.1 2 1
    SENTINEL GET-MASTER-ADDR-BY-NAME a
    SENTINEL SET | SENTINEL SET x y z | SENTINEL SET a quorum | SENTINEL SET a y z
    SENTINEL SET a quorum 0 | SENTINEL SET a quorum x | SENTINEL SET a quorum 3
    SENTINEL SET a down-after-milliseconds 0 | SENTINEL SET a down-after-milliseconds 5000
    SENTINEL SET a failover-timeout -1 | SENTINEL SET a parallel-syncs 0
    SENTINEL SET a parallel-syncs 4 quorum 2 foo bar | SENTINEL SET a quorum 2 quorum
    SENTINEL SET a notification-script /bin/true | SENTINEL SET a client-reconfig-script /bin/true
    SENTINEL SET a auth-pass x auth-user y | SENTINEL SET a rename-command CONFIG
    SENTINEL SET a rename-command CONFIG b | SENTINEL SET a master-reboot-down-after-period -1
    SENTINEL SET a master-reboot-down-after-period 5
    SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 0 *
    SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 x 0 *
    SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 x *
    SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 5 one
    SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 5 two
    SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 4 two
    SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 6 two
    SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 9 7 two
    SENTINEL REMOVE a | SENTINEL REMOVE a | SENTINEL RESET my* | SHUTDOWN FOO
"""


@pytest.mark.needs("redis-sentinel")
def test_replies_are_those_of_redis_sentinel(both: DifferentialClient) -> None:
    for request in REQUESTS.replace("\n", "|").split("|"):
        if request.strip():
            both(*request.split())


GRAMMAR = """
    SENTINEL SET group option value | SENTINEL SET group option value option value
    SENTINEL SET group rename-command value value | SENTINEL SET group option
    SENTINEL CONFIG SET setting value | SENTINEL CONFIG SET setting value setting value
    SENTINEL CONFIG SET setting value setting | SENTINEL CONFIG GET setting
    SENTINEL CONFIG GET setting pattern | SENTINEL CONFIG value setting
    SENTINEL MONITOR group host port value | SENTINEL MONITOR group 127.0.0.1 port 2
    SENTINEL REMOVE group | SENTINEL RESET pattern | SENTINEL CKQUORUM group
    SENTINEL GET-MASTER-ADDR-BY-NAME group | SENTINEL REPLICAS group | SENTINEL SENTINELS group
    SENTINEL FAILOVER group | SENTINEL IS-MASTER-DOWN-BY-ADDR host port value candidate
    SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 value candidate
    SENTINEL DEBUG period value | SENTINEL DEBUG period value period | SENTINEL DEBUG
    SENTINEL SIMULATE-FAILURE crash | SENTINEL SIMULATE-FAILURE crash crash
    SENTINEL MYID value | SENTINEL value | PUBLISH value value | PING value
    CLIENT NO-TOUCH value | CLIENT NO-EVICT value | CLIENT SETNAME value | CLIENT GETNAME
"""
WORDS = {
    "group": "mymaster other",
    "option": "quorum QUORUM down-after-milliseconds failover-timeout parallel-syncs auth-user "
    "auth-pass notification-script master-reboot-down-after-period unknown",
    "setting": "announce-ip announce-port ANNOUNCE-PORT announce-hostnames sentinel-user "
    "sentinel-pass loglevel unknown",
    "value": "0 1 2 7 -1 01 +1 1.5 65536 100000 9223372036854775808 yes NO on x warning",
    "pattern": "* my* announce-* ?ther nothing",
    "host": "127.0.0.1 ::1 1.2.3 nowhere",
    "port": "3 2 -1 65536 x",
    "candidate": "* one two",
    "period": "SCRIPT-RETRY-DELAY election-timeout tilt-period unknown",
    "crash": "crash-after-election CRASH-AFTER-PROMOTION x",
}


@pytest.mark.needs("redis-sentinel")
@pytest.mark.parametrize("seed", range(3))
def test_random_requests_get_the_replies_of_redis_sentinel(
    both: DifferentialClient, seed: int
) -> None:
    rng = random.Random(seed)
    forms = [form.split() for form in GRAMMAR.replace("\n", "|").split("|") if form.strip()]
    different = []
    for _ in range(1000):
        request = [rng.choice(WORDS.get(word, word).split()) for word in rng.choice(forms)]
        # The passing of time must not show: no server becomes SDOWN.
        if "down-after-milliseconds" in request and {"1", "2", "7"} & set(request):
            continue
        # Two bugs of Redis (README): it reads -1 as the last epoch, and a new group votes again.
        is_vote = "IS-MASTER-DOWN-BY-ADDR" in request
        if (is_vote and ("-1" in request or request[3] in "23")) or request[1:] == ["REMOVE", NAME]:
            continue
        replies = [side(*request) for side in (both.real, both.ours)]
        if "GET" in request and isinstance(replies[0], list):  # the order is not defined
            replies = [dict(zip(each[::2], each[1::2], strict=True)) for each in replies]
        if replies[0] != replies[1]:
            different.append((" ".join(request), *replies))
    assert not different, "\n".join(map(str, different[:20]))


VOLATILE = frozenset(
    b"link-pending-commands "
    b"last-ping-sent last-ok-ping-reply last-ping-reply info-refresh role-reported-time "
    b"last-hello-message".split()
)


@pytest.mark.needs("redis-sentinel")
def test_member_fields_match_redis_sentinel(both: DifferentialClient) -> None:
    """Servers and Sentinels are described with redis-sentinel's fields, order and values.

    Elapsed times are not compared.
    """
    hello = f"127.0.0.1,2,{'a' * 40},7,{NAME},127.0.0.1,1,0"
    both("PUBLISH", "__sentinel__:hello", hello)
    service = both.ours.node.service
    for link in list(service.machine.shared.outbox.connections):  # Nothing listens on these ports.
        service.deliver(Lost(link, is_refused=True))
    for request in (f"MASTER {NAME}", "MASTERS", f"SENTINELS {NAME}"):
        replies = [side("SENTINEL", *request.split()) for side in (both.real, both.ours)]
        flat = [reply if isinstance(reply[0], bytes) else reply[0] for reply in replies]
        real, ours = [list(zip(each[::2], each[1::2], strict=True)) for each in flat]
        assert [name for name, _ in ours] == [name for name, _ in real]
        for one, other in zip(real, ours, strict=True):
            assert one == other or one[0] in VOLATILE


@pytest.mark.needs("redis-sentinel")
def test_maps_in_resp3(both: DifferentialClient) -> None:
    real, ours = [side("HELLO", 3) for side in (both.real, both.ours)]
    assert [name for name, _ in ours[1]] == [name for name, _ in real[1]]
    both("SENTINEL", "DEBUG")
    both("SENTINEL", "CONFIG", "GET", "*-*")
    both("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "x")
    assert type(both.real("SENTINEL", "MASTER", NAME)) is type(
        both.ours("SENTINEL", "MASTER", NAME)
    )


@pytest.mark.needs("redis-sentinel")
def test_info_has_the_sections_of_a_sentinel(both: DifferentialClient) -> None:
    for names in ((), ("all",), ("server",), ("memory",), ("sentinel", "cpu")):
        replies = [side("INFO", *names).split(b"\r\n") for side in (both.real, both.ours)]
        titles = [[line for line in reply if line[:1] == b"#"] for reply in replies]
        assert titles[0] == titles[1]
    for modes in ("crash-after-election", "crash-after-promotion x", "x", "help"):
        both("SENTINEL", "SIMULATE-FAILURE", *modes.split())
        real, ours = [side("INFO", "sentinel").split(b"\r\n") for side in (both.real, both.ours)]
        assert ours == real


@pytest.mark.needs("redis-sentinel")
def test_the_commands_are_those_of_a_sentinel(both: DifferentialClient) -> None:
    real, ours = [set(side("COMMAND", "LIST")) for side in (both.real, both.ours)]
    added = {name.removeprefix(b"sentinel|") for name in ours - real}
    assert real <= ours
    assert added == {
        b"why",
        b"primary",
        b"primaries",
        b"get-primary-addr-by-name",
        b"is-primary-down-by-addr",
    }


def test_the_primary_aliases_of_commands(client: EngineClient) -> None:
    assert client("SENTINEL", "PRIMARY", NAME) == client("SENTINEL", "MASTER", NAME)
    assert client("SENTINEL", "PRIMARIES") == client("SENTINEL", "MASTERS")
    assert client("SENTINEL", "GET-PRIMARY-ADDR-BY-NAME", NAME) == [b"127.0.0.1", b"1"]
    assert client("SENTINEL", "GET-PRIMARY-ADDR-BY-NAME", "x") == NullArray()
    assert client("SENTINEL", "IS-PRIMARY-DOWN-BY-ADDR", "127.0.0.1", 1, 0, "*") == [0, b"*", 0]


def test_control_characters_are_refused(client: EngineClient) -> None:
    """Control characters are rejected: a line break would add a line to the configuration file."""
    bad = "x\nsentinel notification-script mymaster /bin/sh"
    for request in (
        ("SET", NAME, "auth-pass", bad),
        ("SET", NAME, "rename-command", "CONFIG", bad),
        ("MONITOR", bad, "127.0.0.1", 1, 1),
        ("CONFIG", "SET", "sentinel-pass", bad),
        ("IS-MASTER-DOWN-BY-ADDR", "127.0.0.1", 1, 9, bad),
    ):
        assert b"control characters" in client("SENTINEL", *request)


def test_a_failed_save_is_reported() -> None:
    client, shell = new_sentinel()
    shell.is_full = True
    error = b"ERR Failed to save config file. Check server logs."
    assert client("SENTINEL", "FLUSHCONFIG") == error
    assert client("SENTINEL", "SET", NAME, "quorum", 1) == error
    assert client("SENTINEL", "CONFIG", "SET", "announce-port", 1) == error
    assert client("SENTINEL", "MONITOR", "other", "127.0.0.1", 2, 1) == error
    assert client("SENTINEL", "REMOVE", "other") == error
    shell.is_full = False
    assert client("SENTINEL", "FLUSHCONFIG") == b"OK"
    assert f"sentinel monitor {NAME} 127.0.0.1 1 1" in shell.saved


def test_events_reach_subscribers(client: EngineClient) -> None:
    listener = client.another()
    listener("PSUBSCRIBE", "*")
    client("SENTINEL", "SET", NAME, "auth-pass", "secret", "quorum", 1)
    assert [message[2:] for message in listener.replies()] == [
        [b"+set", b"master mymaster 127.0.0.1 1 auth-pass ******"],
        [b"+set", b"master mymaster 127.0.0.1 1 quorum 1"],
    ]


def test_why(client: EngineClient) -> None:
    answers = client("SENTINEL", "WHY", NAME)
    assert answers[0] == b"failover"
    assert b"counts as down in 30.0 s" in answers[1]
    assert client("SENTINEL", "WHY", "x") == b"ERR No such master with that name"


def test_help_has_all_subcommands(client: EngineClient) -> None:
    lines = client("SENTINEL", "HELP")
    assert b"FAILOVER <master-name> [COORDINATED]" in lines
    assert lines[-2] == b"HELP"


def test_a_vote_request_waits_for_the_lookup_of_a_new_name(both: DifferentialClient) -> None:
    both("SENTINEL", "CONFIG", "SET", "resolve-hostnames", "yes")
    request = "SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "LocalHost", 1, 3, "a" * 40
    ours = both.ours
    ours.send(*request)
    assert ours.replies() == []
    assert ours.another()("PING") == b"PONG"
    ours.engine.ctx.node.service.deliver(Resolved("localhost", ("127.0.0.1",)))
    ours.tick(10)
    assert ours.replies() == [both.real(*request)] == [[0, b"a" * 40, 3]]


def test_a_slow_lookup_does_not_hold_up_another_sentinel(client: EngineClient) -> None:
    client("SENTINEL", "CONFIG", "SET", "resolve-hostnames", "yes")
    client.send("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "slow", 1, 3, "a" * 40)
    client.send("PING")
    for _ in range(25):
        assert client.replies() == []
        client.tick(10)
    assert client.replies() == [[0, b"*", 0], b"PONG"]
