"""The features of Redis and Valkey that are refused by name."""

import pytest

from compat.omissions import LISTED
from pyredis.cluster.server.commands import command_table
from pyredis.config.config import Config, ConfigError
from pyredis.config.table import TABLE, Settings
from pyredis.protocol.specs.left_out import BY_COMMAND, DIRECTIVES
from tests.support import new_client
from tests.support.group import Group
from tests.support.lines import encode


@pytest.mark.parametrize(
    ("path", "omitted"),
    [
        ("pyredis/protocol/specs/left_out.py", {*map(bytes.decode, BY_COMMAND), *DIRECTIVES}),
        ("compat/omissions.py", LISTED),
    ],
    ids=["left_out", "omissions"],
)
def test_nothing_is_both_implemented_and_omitted(path: str, omitted: set[str]) -> None:
    implemented = {entry.name.lower() for entry in command_table().all(with_families=True)}
    for row in TABLE:
        if row.attribute in Settings.__annotations__:  # The other rows only refuse a feature.
            implemented |= {row.name, *row.aliases}
    stale = sorted(implemented & omitted)
    assert not stale, f"pyredis has {', '.join(stale)} now, so delete that from {path}."


def test_each_command_is_refused_with_the_name_of_its_feature() -> None:
    client = new_client()
    for name, feature in BY_COMMAND.items():
        if not name.startswith(b"@"):
            reply = client(*name.upper().split(b"|"), "k")
            assert reply.startswith(b"ERR unknown "), (
                f"Delete {name!r} from left_out.py if it exists."
            )
            assert reply.endswith(f"({feature.refusal})".encode())
    assert b"pyredis" not in client("NOSUCH", "k") + client("ACL", "NOSUCH")


def test_a_conditional_exec_runs_nothing() -> None:
    client = new_client()
    client("MULTI")
    client("SET", "k", 1)
    assert b"does not support conditions on EXEC" in client("EXEC", "IFEQ", "k", 0)
    assert client("EXISTS", "k") == 0


def test_acl_rules_accept_the_names_and_grant_nothing_else() -> None:
    client = new_client()
    for name in BY_COMMAND:
        assert client("ACL", "SETUSER", "u", b"-" + name, b"+" + name) == b"OK"
    assert b"no permissions" in client("ACL", "DRYRUN", "u", "ACL", "LIST")
    assert b"no permissions" in client("ACL", "DRYRUN", "u", "CONFIG", "GET", "x")
    client("ACL", "SETUSER", "v", "+@all", "-backup")
    assert client("ACL", "LIST")[-1].endswith(b"+@all -backup")
    assert b"does not support ACL roles" in client("ACL", "SETUSER", "v", "role=admin")


@pytest.mark.parametrize("name", DIRECTIVES)
def test_a_directive_cannot_turn_a_feature_on(name: str) -> None:
    feature, config = DIRECTIVES[name], Config()
    for value in feature.switches.get(name, ("7",)):
        config.set([(name, value)])
        assert config.show(name) == value
    if name in feature.switches:
        with pytest.raises(ConfigError, match=feature.refusal):
            config.set([(name, "yes")])


def test_a_replica_skips_bless_and_stays_in_sync() -> None:
    group = Group()
    primary, replica = group.pair()
    bless = "BLESS SET a NO-EVICT"
    group.wire(replica, primary).down.append(encode(bless, "MULTI", bless, "SET a 1", "EXEC"))
    group.settle()
    assert replica("GET", "a") == b"1"
    assert replica.logged("BLESS is skipped")
    assert replica.info("stats")["unexpected_error_replies"] == "0"
    assert replica.replication.link_up
