"""The parsers for INFO replies and hello messages, with valid and invalid input."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyredis.sentinel.model.info import Report, read
from pyredis.sentinel.model.messages import Hello, parse_hello

PRIMARY = b"""# Server\r\nrun_id:abc\r\n# Replication\r\nrole:master\r\nconnected_slaves:2\r
slave0:ip=10.0.0.2,port=6380,state=online,offset=5,lag=0\r
slave1:10.0.0.3,6381,online\r
slave2:ip=x y,port=1,state=online\r
slave3:ip=10.0.0.4,port=,state=online\r
slave_expires_tracked_keys:0\r\nmaster_repl_offset:77\r\nmaster_failover_state:no-failover\r\n"""
REPLICA = b"""role:slave\r\nmaster_host:10.0.0.1\r\nmaster_port:6379\r\nmaster_link_status:up\r
master_link_down_since_seconds:3\r\nslave_repl_offset:70\r\nslave_priority:0\r
replica_announced:0\r\nmaster_repl_offset:70\r\n"""


def test_the_info_of_a_primary() -> None:
    replicas = (("10.0.0.2", 6380), ("10.0.0.3", 6381))
    expected = Report("abc", is_primary=True, replicas=replicas, offset=77, failover="no-failover")
    assert read(PRIMARY) == expected._replace(text=PRIMARY)


def test_the_info_of_a_replica() -> None:
    report = read(REPLICA)
    assert report.primary == ("10.0.0.1", 6379)
    assert (report.is_synced, report.link_down_ms) == (True, 3000)
    assert (report.priority, report.offset, report.is_announced) == (0, 70, False)


def test_a_promoted_replica_keeps_its_priority_and_offset_but_not_its_broken_link() -> None:
    report = read(PRIMARY, last=read(REPLICA))
    assert report.priority == 0
    assert report.replica_offset == 70
    assert report.link_down_ms == 0


@given(st.binary(max_size=200))
def test_any_text_parses_as_info(text: bytes) -> None:
    read(text)
    read(text.replace(b"\n", b"\r\n"))


HELLO = b"10.0.0.5,26379,%b,3,mymaster,10.0.0.1,6379,2" % (b"a" * 40)


def test_a_hello_is_parsed() -> None:
    expected = Hello("10.0.0.5", 26379, "a" * 40, 3, "mymaster", "10.0.0.1", 6379, 2)
    assert parse_hello(HELLO) == expected


@pytest.mark.parametrize(
    "payload",
    [
        b"",
        b"x",
        HELLO + b",1",
        HELLO.replace(b"26379", b"-1"),
        HELLO.replace(b"26379", b"\xc2\xb2"),
        HELLO.replace(b"a" * 40, b"a\nsentinel notification-script mymaster /bin/sh"),
        HELLO.replace(b"10.0.0.1", b"10.0.0.1 1 1\nx"),
        HELLO.replace(b"10.0.0.5", b""),
    ],
)
def test_a_malformed_hello_is_rejected(payload: bytes) -> None:
    """A hello message must not be able to inject a line into the configuration file."""
    assert parse_hello(payload) is None


def test_a_tool_that_fetches_a_snapshot_is_not_a_replica() -> None:
    text = b"role:master\nslave0:ip=10.0.0.2,port=0,state=wait_bgsave\nslave1:ip=10.0.0.3,port=1"
    assert read(text).replicas == (("10.0.0.3", 1),)
