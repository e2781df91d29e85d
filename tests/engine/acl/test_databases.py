"""The ACL rules for databases. The error texts are those of Valkey 9.1."""

import pytest

from tests.engine.acl.helpers import become, logged
from tests.support import EngineClient

DENIED = b"NOPERM No permissions to access database"
ALL = ("~*", "&*", "+@all")


@pytest.mark.parametrize(
    ("selected", "denied", "allowed"),
    [
        (0, "GET a|DBSIZE|SCAN 0|WATCH a|EVAL return 0|MOVE a 1|COPY a b DB 1", "PING|SWAPDB 1 2"),
        (0, "TS.QUERYINDEX a=b|JSON.GET a|SELECT 0|SELECT 3", "PUBLISH a b|SELECT x|SELECT 2"),
        (1, "FLUSHALL|SWAPDB 3 1|MOVE a 0|COPY a b DB 2 DB 0", "GET a|FLUSHDB|MOVE a 2|COPY a b"),
    ],
)
def test_a_command_needs_every_database_that_it_uses(
    client: EngineClient, selected: int, denied: str, allowed: str
) -> None:
    joe = become(client, *ALL, "db=1,2")
    joe("SELECT", selected)
    for request in denied.split("|"):
        assert joe(*request.split()) == DENIED, request
    for request in allowed.split("|"):
        assert joe(*request.split()) != DENIED, request
    assert b"acl_access_denied_db:0" not in client("INFO", "stats")


def test_select_in_a_transaction_or_script_changes_the_selector(client: EngineClient) -> None:
    joe = become(client, *ALL, "db=0", "(~* +get +select db=1)")
    for request in ("MULTI", "SELECT 1", "GET a", "SET a 1"):
        joe(*request.split())
    selected, read, written = joe("EXEC")
    assert (selected, read, written[:6]) == (b"OK", None, b"NOPERM")
    assert logged(client) == b"database multi set"
    joe("SELECT", 0)
    script = "redis.call('select', 1) redis.call('get', 'a') return redis.call('set', 'a', 1)"
    assert b"No permissions to access database" in joe("EVAL", script, 0)
    assert logged(client) == b"database lua set"


def test_a_transaction_may_begin_in_a_forbidden_database(client: EngineClient) -> None:
    joe = become(client, *ALL, "db=1")
    for request in ("MULTI", "SELECT 1", "INCR a"):
        joe(*request.split())
    assert joe("EXEC") == [b"OK", 1]


def test_the_rules_are_validated_and_printed(client: EngineClient) -> None:
    for rule, printed in (("DB=2,0,2", b" db=0,2"), ("resetdbs", b" resetdbs"), ("alldbs", b"")):
        client("ACL", "SETUSER", "joe", rule)
        assert client("ACL", "LIST")[1].endswith(b"resetchannels%b -@all" % printed)
    for rule in ("db=", "db=x", "db=1,", "db=1,,2"):
        assert client("ACL", "SETUSER", "joe", rule).endswith(b"Syntax error")
    assert client("ACL", "SETUSER", "joe", "db=-1").endswith(b"out of range")
    client("ACL", "SETUSER", "joe", "db=1", "+select")
    assert client("ACL", "GETUSER", "joe")[-4:-2] == [b"databases", b"db=1"]
    assert client("ACL", "DRYRUN", "joe", "SELECT", 5).endswith(b"to access database 5")
