"""The ACL command, compared with redis-server."""

import random
from collections.abc import Iterator
from typing import Any

import pytest

from pyredis.protocol.specs.families import ARRAYS, FAMILIES, VECTOR_SETS, Family
from tests.engine.acl.helpers import MemoryFiles
from tests.modules.examples import EXAMPLES
from tests.support import DifferentialClient, EngineClient, ReplyError, new_client

NAME = "acl"
OTHER = "acl-other"


@pytest.fixture
def users(both: DifferentialClient) -> Iterator[DifferentialClient]:
    """Connections to redis-server and pyredis, both with only the default user."""
    both.real("ACL", "DELUSER", NAME, OTHER)
    both.real("ACL", "LOG", "RESET")
    yield both
    both.real("ACL", "DELUSER", NAME, OTHER)


def same_user(both: DifferentialClient, name: str = NAME) -> None:
    """Assert that the user is the same on both servers."""
    both("ACL", "GETUSER", name)


def dry(both: DifferentialClient, *request: Any) -> Any:
    return both("ACL", "DRYRUN", NAME, *request)


def words(text: str) -> list[str]:
    """Split a line at spaces."""
    return text.split()


HASH = "5e884898da28047151d0e56f8dc6292773603d0d6aabbdd62a11ef721d1542d8"  # "password"

RULES = [
    *words("on off nopass resetpass >password >p2 <password <p2 <never"),
    *(f"#{HASH}", f"!{HASH}", "#abc", f"#{HASH.upper()}", "!", "#", ">", "<"),
    *words("~a ~b* %R~a %W~a %rw~c %R~d %~x %RR~x %R %X~a %R~* ~* ~ allkeys resetkeys"),
    *("~a b", "%R~a b", "&a b", "&a\tb", "~a\nb", "&", "&x", "&x*", "&*", "allchannels"),
    *words("resetchannels AllKeys ALLCHANNELS +@ALL -@all allcommands nocommands"),
    *words("+get -GET +set +config -config +config|get -config|set +client|ID +foo -foo"),
    *words("+config|foo -config|foo +config|get|x +get|x -get|x +get| +| + - +@ -@ +@foo"),
    *words("+@read -@Read +@string -@dangerous +@slow -@fast +@pubsub +select|0 +SELECT|1"),
    *words("-select +acl|whoami -acl +@connection reset clearselectors"),
    *("(~a +get)", "()", "( )", "(on)", "(~a (~b))", '("~q" +get)', '("~q)', "(&x +publish)"),
    *("(", ")", "(~a", "+get)", "(%R~a", "-@all +@read)", "", "foo", "x y"),
]
REQUESTS = [
    *("GET a", "GET b1", "GET d", "SET a 1", "SET c 1 GET", "MGET a b1 c", "DEL a", "EXISTS a"),
    *("CONFIG GET x", "CONFIG SET x y", "CONFIG HELP", "CLIENT ID", "CLIENT LIST", "SELECT 0"),
    *("SELECT 1", "PUBLISH x m", "PUBLISH xy m", "SUBSCRIBE x", "PSUBSCRIBE x", "PSUBSCRIBE x*"),
    *("SPUBLISH y m", "SSUBSCRIBE x y", "ACL WHOAMI", "ACL LIST", "PING", "AUTH x", "COPY a b1"),
    *("SORT a BY w_* STORE b1", "ZUNIONSTORE a 2 b1 d", "UNSUBSCRIBE q", "SINTERCARD 1 a"),
]


@pytest.mark.parametrize("seed", range(4))
def test_rule_combinations_match_redis(users: DifferentialClient, seed: int) -> None:
    rng = random.Random(seed)
    for _ in range(60):
        rules = rng.choices(RULES, k=rng.randrange(1, 5))
        users("ACL", "SETUSER", NAME, *rules)
        if users.real("ACL", "GETUSER", NAME) is not None:
            same_user(users)
            for request in rng.sample(REQUESTS, 6):
                dry(users, *request.split())
        if rng.random() < 0.2:
            users("ACL", "DELUSER", NAME)


@pytest.mark.parametrize("rule", RULES)
def test_each_single_rule_matches_redis(users: DifferentialClient, rule: str) -> None:
    users("ACL", "SETUSER", NAME, "on", rule)
    if users.real("ACL", "GETUSER", NAME) is not None:
        same_user(users)


@pytest.mark.parametrize("family", [ARRAYS, VECTOR_SETS], ids=lambda family: family.name)
def test_the_families_that_redis_has_need_the_same_permissions(
    users: DifferentialClient, family: Family
) -> None:
    rules = [[b"~*", b"+@" + category] for category in users.real("ACL", "CAT")]
    if family is VECTOR_SETS:  # Redis leaves its writes out of @write; see test_redis_bugs.py.
        rules.remove([b"~*", b"+@write"])
    rules += [[keys, b"+@all"] for keys in (b"~*", b"%R~*", b"%W~*")]
    for rule in rules:
        users("ACL", "SETUSER", NAME, "reset", *rule)
        for request in EXAMPLES[family.name].requests():
            dry(users, *request)


def test_categories_hold_the_same_commands(users: DifferentialClient) -> None:
    categories = users.real("ACL", "CAT")
    modules = [each.name.encode() for each in FAMILIES if each not in (ARRAYS, VECTOR_SETS)]
    assert users.ours("ACL", "CAT") == categories + modules
    for category in categories:
        for request in REQUESTS:
            users("ACL", "SETUSER", NAME, "reset", "~*", "&*", b"+@" + category)
            dry(users, *request.split())


@pytest.mark.parametrize(
    "line",
    [
        "ACL",
        "ACL FOO",
        "ACL SETUSER",
        "ACL GETUSER",
        "ACL GETUSER nobody",
        "ACL GETUSER a b",
        "ACL DELUSER",
        "ACL DELUSER nobody",
        "ACL DELUSER nobody default",
        "ACL DELUSER default",
        "ACL LIST x",
        "ACL USERS x",
        "ACL USERS",
        "ACL WHOAMI x",
        "ACL WHOAMI",
        "ACL CAT nosuch",
        "ACL CAT a b",
        "ACL GENPASS 0",
        "ACL GENPASS -1",
        "ACL GENPASS 4097",
        "ACL GENPASS x",
        "ACL GENPASS 1 2",
        "ACL LOG",
        "ACL LOG x",
        "ACL LOG 1 2",
        "ACL LOG -1",
        "ACL LOG Reset",
        "ACL LOAD",
        "ACL SAVE",
        "ACL DRYRUN",
        "ACL DRYRUN default",
        "ACL DRYRUN nobody get x",
        "ACL DRYRUN default nosuch",
        "ACL DRYRUN default no\0such",
        "ACL DRYRUN no\0body get x",
        "ACL SETUSER x no\0rule",
        "ACL DRYRUN default get",
        "ACL DRYRUN default get x",
        "ACL DRYRUN default config",
        "ACL DRYRUN default config nosuch",
        "ACL DRYRUN default acl whoami",
        "ACL HELP x",
    ],
)
def test_acl_replies_match_redis(users: DifferentialClient, line: str) -> None:
    users(*line.split())


def test_user_names_match_redis(users: DifferentialClient) -> None:
    users("ACL", "SETUSER", "a b")
    users("ACL", "SETUSER", b"a\0b")
    users("ACL", "SETUSER", NAME)
    users("ACL", "SETUSER", "", "on")
    users("ACL", "USERS")
    users("ACL", "DELUSER", "", NAME, NAME)
    users("ACL", "USERS")


def test_resp3_reply_types_match_redis(users: DifferentialClient) -> None:
    for server in (users.real, users.ours):
        server("HELLO", 3)
    users("ACL", "GETUSER", "nobody")
    users("ACL", "SETUSER", NAME, "on", "nopass", "(~a)")
    assert users("ACL", "GETUSER", NAME)[0] == "map"


def test_acl_cat_follows_the_command_specs(client: EngineClient) -> None:
    assert b"multi" in client("ACL", "CAT", "Transaction")
    assert b"config|get" in client("ACL", "CAT", "dangerous")
    assert b"get" not in client("ACL", "CAT", "write")


def test_users_are_printed_as_in_redis_7_2(client: EngineClient) -> None:
    assert client("ACL", "LIST") == [b"user default on nopass sanitize-payload ~* &* +@all"]
    client("ACL", "SETUSER", "joe", "on", ">password", "~a", "+@read", "-get", "(%R~b", "+get)")
    assert client("ACL", "LIST")[1].decode() == (
        f"user joe on sanitize-payload #{HASH} ~a resetchannels -@all +@read -get "
        "(%R~b resetchannels -@all +get)"
    )
    client("ACL", "SETUSER", "joe", "reset", "skip-sanitize-payload", "&x", "+@all", "-config")
    assert client("ACL", "LIST")[1] == (
        b"user joe off skip-sanitize-payload resetchannels &x +@all -config"
    )
    assert client("ACL", "GETUSER", "joe") == [
        *(b"flags", [b"off", b"skip-sanitize-payload"]),
        *(b"passwords", []),
        *(b"commands", b"+@all -config"),
        *(b"keys", b""),
        *(b"channels", b"&x"),
        *(b"selectors", []),
    ]


def test_genpass_returns_the_requested_length(client: EngineClient) -> None:
    assert len(client("ACL", "GENPASS")) == 64
    assert len(client("ACL", "GENPASS", 5)) == 2
    assert len(client("ACL", "GENPASS", 4)) == 1
    assert len(client("ACL", "GENPASS", 4096)) == 1024
    assert client("ACL", "GENPASS") != client("ACL", "GENPASS")
    client.engine.random_bytes = lambda count: b"\xab" * count
    assert client("ACL", "GENPASS", 12) == b"aba"


def test_secrets_stay_out_of_the_slow_log(client: EngineClient) -> None:
    client("CONFIG", "SET", "slowlog-log-slower-than", 0)
    client("ACL", "SETUSER", "joe", "on", ">secret")
    client("ACL", "GETUSER", "joe")
    client("ACL", "DELUSER", "joe", "jim")
    calls = {tuple(entry[3]) for entry in client("SLOWLOG", "GET")}
    hidden = b"(redacted)"
    assert (b"ACL", b"SETUSER", hidden, hidden, hidden) in calls
    assert (b"ACL", b"GETUSER", hidden) in calls
    assert (b"ACL", b"DELUSER", hidden, hidden) in calls


# requirepass and the default user


def test_requirepass_is_the_password_of_the_default_user(client: EngineClient) -> None:
    client("CONFIG", "SET", "requirepass", "password")
    assert client("ACL", "LIST")[0].decode().split()[4] == f"#{HASH}"
    client("ACL", "SETUSER", "default", "resetpass", ">other")
    assert client("CONFIG", "GET", "requirepass")[1] == b"password"
    late = client.another()
    assert late("AUTH", "password").startswith(b"WRONGPASS")
    assert late("AUTH", "other") == b"OK"
    client("CONFIG", "SET", "requirepass", "")
    assert client.another()("PING") == b"PONG"


def test_acl_pubsub_default_applies_to_new_users(client: EngineClient) -> None:
    client("CONFIG", "SET", "acl-pubsub-default", "allchannels")
    client("ACL", "SETUSER", "joe")
    assert b"&*" in client("ACL", "LIST")[1]
    assert client("ACL", "SETUSER", "joe", "&x").startswith(b"ERR Error in ACL SETUSER")


# The ACL file


def with_file(text: str) -> tuple[EngineClient, MemoryFiles]:
    """Return a client of a server with the given ACL file."""
    client, files = new_client(), MemoryFiles(text.encode())
    client.engine.config.aclfile = "users.acl"
    client.node.enforcer.start(files)
    return client, files


def test_acl_file_is_loaded_and_saved() -> None:
    client, files = with_file("user joe on >password ~* +@all\n")
    assert client("ACL", "USERS") == [b"default", b"joe"]
    client("ACL", "SETUSER", "ann", "+get")
    assert client("ACL", "SAVE") == b"OK"
    assert files.text.decode().split("\n")[0] == (
        "user ann off sanitize-payload resetchannels -@all +get"
    )
    client("ACL", "DELUSER", "ann")
    assert client("ACL", "LOAD") == b"OK"
    assert client("ACL", "USERS") == [b"ann", b"default", b"joe"]


def test_a_bad_file_changes_nothing() -> None:
    client, files = with_file("user joe on\n")
    files.text = b"user ann on\nuser bob +nosuch\n"
    reply = client("ACL", "LOAD")
    assert type(reply) is ReplyError
    assert reply.startswith(b"ERR users.acl:2: Error in applying operation '+nosuch': Unknown")
    assert client("ACL", "USERS") == [b"default", b"joe"]
    files.broken = True
    assert client("ACL", "LOAD") == (
        b"ERR Error loading ACLs, opening file 'users.acl': No such file or directory"
    )
    assert client("ACL", "SAVE").startswith(b"ERR There was an error trying to save the ACLs.")


def test_acl_load_disconnects_only_affected_clients() -> None:
    client, files = with_file("user joe on nopass ~* &a* +@all\nuser ann on nopass ~* &* +@all\n")
    joe, ann, idle = client.another(), client.another(), client.another()
    for each, name in ((joe, "joe"), (ann, "ann"), (idle, "joe")):
        each("AUTH", name, "")
    joe("SUBSCRIBE", "ab")
    ann("SUBSCRIBE", "ab")
    files.text = b"user joe on nopass ~* &b* +@all\nuser ann on nopass ~* &* +@all\n"
    assert client("ACL", "LOAD") == b"OK"
    assert (joe.session.closing, ann.session.closing, idle.session.closing) == ("now", "", "")
    files.text = b"user joe on nopass +@all\n"
    assert client("ACL", "LOAD") == b"OK"
    assert (ann.session.closing, idle.session.closing) == ("now", "")
    assert idle("GET", "x") == b"NOPERM No permissions to access a key"


@pytest.mark.parametrize(("pause_ms", "count"), [(60_000, 2), (60_001, 1)])
def test_denials_merge_within_a_minute(client: EngineClient, pause_ms: int, count: int) -> None:
    client("AUTH", "repeated", "x")
    client.tick(pause_ms)
    client("AUTH", "repeated", "x")
    assert client("ACL", "LOG", 1)[0][:2] == [b"count", count]


@pytest.mark.parametrize(("other_denials", "count"), [(9, 2), (10, 1)])
def test_denials_merge_within_ten_entries(
    client: EngineClient, other_denials: int, count: int
) -> None:
    client("AUTH", "repeated", "x")
    for number in range(other_denials):
        client("AUTH", number, "x")
    client("AUTH", "repeated", "x")
    assert client("ACL", "LOG", 1)[0][:2] == [b"count", count]
