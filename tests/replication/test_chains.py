"""Chained replication: sub-replicas receive the same bytes, wherever a link is interrupted."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.replication.helpers import (
    chain,
    fill,
    syncs,
)
from tests.support.group import Group

# Chains


def test_chain_forwards_the_stream_byte_for_byte() -> None:
    group = Group()
    top, middle, bottom = chain(group)
    above, below = group.wire(middle, top), group.wire(bottom, middle)
    sent = len(above.sent_down), len(below.sent_down)
    fill(top, 5)
    group.wait(12_000)
    assert above.sent_down[sent[0] :] == below.sent_down[sent[1] :]
    assert len(above.sent_down) > sent[0] + 500
    assert top.digest() == middle.digest() == bottom.digest()
    assert top.position == middle.position == bottom.position


@pytest.mark.parametrize("size", [1, 3, 50])
def test_chain_converges_however_the_stream_is_fragmented(size: int) -> None:
    group = Group()
    top, middle, bottom = chain(group)
    rng = random.Random(size)
    group.piece = lambda: rng.randint(1, size)
    top.client.pipeline("MULTI", "SET a 1", "SELECT 2", "INCR b", "EXEC", "INCR c")
    fill(top, 3)
    group.wait_for_links()
    assert top.digest() == middle.digest() == bottom.digest()
    assert top.position == middle.position == bottom.position


def test_interrupted_transaction_is_forwarded_atomically() -> None:
    group = Group()
    top, middle, bottom = chain(group)
    wire = group.wire(middle, top)
    below = group.wire(bottom, middle)
    top("INCR", "before")
    group.wait_for_links()
    offset = middle.replication.history.offset
    wire.room = 70
    top.client.pipeline("INCR before", "MULTI", "INCR a", "INCR b", "EXEC")
    group.settle()
    applied = middle.replication.history.offset - offset
    assert 0 < applied < 70, "the first command counts, the transaction does not"
    assert middle("GET", "before") == b"2"
    assert middle("EXISTS", "a") == 0
    assert not below.sent_down.endswith(b"a\r\n")
    group.cut(middle, top)
    group.wait_for_links()
    assert bottom("GET", "before") == b"2", "the command must not be applied twice"
    assert bottom("GET", "b") == b"1"
    assert top.digest() == middle.digest() == bottom.digest()
    assert syncs(top, middle) == (2, 1)


@pytest.mark.slow
@given(
    commands=st.lists(
        st.sampled_from(["INCR a", "INCR b", "MULTI", "EXEC", "SELECT 1", "SELECT 0", "RPUSH l x"]),
        max_size=12,
    ),
    cuts=st.lists(st.integers(1, 400), min_size=1, max_size=4),
)
def test_link_loss_at_any_byte_applies_each_command_once(
    commands: list[str], cuts: list[int]
) -> None:
    group = Group()
    top, middle, bottom = chain(group)
    top("SET", "a", "0")
    group.wait_for_links()
    for cut in cuts:
        wire = group.wire(middle, top)
        wire.room = cut
        top.client.pipeline(*commands, "INCR c")
        if top.client.session.multi is not None:
            top("DISCARD")
        group.cut(middle, top)
        group.wait_for_links()
        assert top.digest() == middle.digest() == bottom.digest()
        assert top.position == middle.position == bottom.position
    assert syncs(top, middle)[0] == 2


def test_new_replication_id_propagates_down_the_chain() -> None:
    group = Group()
    top, middle, bottom = chain(group)
    other = group.add("other")
    other.follow(top)
    group.wait_for_links()
    top.kill()
    other("REPLICAOF", "NO", "ONE")
    middle.follow(other)
    group.wait_for_links()
    other("SET", "a", "1")
    assert bottom("GET", "a") == b"1"
    assert bottom.position == other.position
    assert syncs(other, middle) == (1, 2), "only the initial sync of the bottom node is full"


def test_sub_replicas_wait_until_the_middle_node_is_synchronized() -> None:
    group = Group()
    top, middle, bottom = chain(group)
    group.refusing.add("top")
    group.cut(middle, top)
    group.cut(bottom, middle)
    group.wait(3000)
    assert not bottom.replication.link_up
    assert bottom.logged("Can't SYNC while not connected with my master")
    group.refusing.clear()
    group.wait_for_links()


def test_full_sync_of_the_middle_node_propagates_to_sub_replicas() -> None:
    group = Group()
    _, middle, bottom = chain(group)
    other = group.add("other")
    fill(other)
    middle.follow(other)
    group.wait_for_links()
    assert bottom.digest() == middle.digest() == other.digest()


@pytest.mark.parametrize("directly", ["disabled", "swapdb"])
def test_a_new_dataset_reaches_the_end_of_the_chain(directly: str) -> None:
    group = Group()
    top, middle, bottom = chain(group)
    top("SET", "a", "old")
    other = group.add("other")
    other("SET", "a", "new")
    middle("CONFIG", "SET", "repl-diskless-load", directly)
    middle.follow(other)
    group.wait_for_links()
    assert bottom("GET", "a") == b"new"
    assert middle.info()["repl_backlog_histlen"] == "0"
