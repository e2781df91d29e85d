"""Reads on a replica take the hot path, which must still reject writes."""

import pytest

from tests.replication.helpers import READONLY
from tests.support.group import Group


@pytest.mark.parametrize("count", [1, 2, 16])
@pytest.mark.parametrize("write", ["SET a 2", "sEt a 2", "DEL a", "XGROUP CREATE s g $ MKSTREAM"])
def test_writes_between_reads_are_refused(write: str, count: int) -> None:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "a", "1")
    group.wait_for_links()
    client, reads, writes = replica.connect(), ["GET a"] * count, [write] * count
    assert not client.session.is_special
    values, errors = [b"1"] * count, [READONLY] * count
    assert client.pipeline(*reads) == values
    assert client.pipeline(*writes) == errors
    assert client.pipeline(*reads, *writes, *reads) == [*values, *errors, *values]
    assert replica.digest() == primary.digest()


def test_a_script_that_declares_writes_is_refused_before_it_runs() -> None:
    _, replica = Group().pair()
    assert replica("EVAL", "#!lua\nreturn 1", 0) == READONLY


def test_role_change_takes_effect_in_the_middle_of_a_pipeline() -> None:
    primary, replica = Group().pair()
    commands = "REPLICAOF NO ONE", "SET a 1", f"REPLICAOF {primary.host} 6379", "SET a 2", "GET a"
    assert replica.connect().pipeline(*commands) == [b"OK", b"OK", b"OK", READONLY, b"1"]
