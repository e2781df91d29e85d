"""The dataset is replaced in each state of the AOF: a restart must not bring the old one back."""

from collections.abc import Callable

import pytest

from tests.support.group import Group, Member

TURN_ON = "CONFIG SET appendonly yes"

# The value of appendonly at the start, and the commands that lead to the state.
STATES = {
    "on": ("yes", []),
    "saving": ("yes", ["BGSAVE"]),
    "rewriting": ("yes", ["BGREWRITEAOF"]),
    "rewrite scheduled": ("yes", ["BGSAVE", "BGREWRITEAOF"]),
    "first rewrite": ("no", [TURN_ON]),
    "first rewrite scheduled": ("no", ["BGSAVE", TURN_ON]),
    "turned on again": ("yes", ["CONFIG SET appendonly no", TURN_ON]),
    "off and rewriting": ("no", ["BGREWRITEAOF"]),
}


def full_sync(server: Member) -> None:
    """Copy the data of a new primary, and become writable again."""
    group = server.group
    primary = group.add(f"primary{len(group.members)}")
    primary("SET", primary.name, 1)
    server.follow(primary)
    group.wait_for_links()
    primary("INCR", primary.name)
    server("REPLICAOF", "NO", "ONE")
    assert server.digest() == primary.digest()


def two_full_syncs(server: Member) -> None:
    full_sync(server)
    full_sync(server)


def diskless_full_sync(server: Member) -> None:
    assert server("CONFIG", "SET", "repl-diskless-load", "swapdb") == b"OK"
    full_sync(server)


def command(line: str) -> Callable[[Member], None]:
    def run(server: Member) -> None:
        assert server(*line.split()) == b"OK"

    return run


REPLACEMENTS = {
    "full sync": full_sync,
    "two full syncs": two_full_syncs,
    "diskless full sync": diskless_full_sync,
    **{line: command(line) for line in ("FLUSHALL", "SWAPDB 0 3", "DEBUG RELOAD")},
}


def is_aof_complete(server: Member) -> bool:
    fields = server.info("persistence")
    return fields["aof_rewrite_in_progress"] == fields["aof_rewrite_scheduled"] == "0"


@pytest.mark.parametrize("replacement", REPLACEMENTS)
@pytest.mark.parametrize(
    ("state", "has_child_exited"),
    [*((state, False) for state in STATES), ("rewriting", True), ("first rewrite", True)],
)
def test_a_restart_loads_the_new_dataset_and_the_writes_after_it(
    state: str, has_child_exited: bool, replacement: str
) -> None:
    appendonly, commands = STATES[state]
    server = Group().add("server", appendonly=appendonly)
    server.children.auto = False
    server.client.pipeline("SELECT 3", "SET old 1", *commands, "INCR n")
    if has_child_exited:  # The server does not notice that before its next cron.
        server.children.finish()
    REPLACEMENTS[replacement](server)
    server.client.pipeline("INCR n", TURN_ON)
    server.children.auto = True
    server.group.wait_until(lambda: is_aof_complete(server))
    server("INCR", "n")
    expected = server.digest()
    server.kill()
    server.settings["appendonly"] = "yes"
    server.boot()
    assert server.digest() == expected
