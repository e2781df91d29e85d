"""The options that a cluster node of Redis needs, by its release."""

import sys

import pytest

from pyredis.local import NodeSpec
from pyredis.local.foreign import bus_options

WAIVER = ("--cluster-bus-port-protected-mode", "no")


@pytest.mark.parametrize(
    ("banner", "line", "expected"),
    [
        ("Redis server v=8.12.2 sha=0", "", WAIVER),
        ("Redis server v=8.8.0 sha=0", "", ()),
        ("Valkey server v=9.2.2 sha=0", "", ()),
        ("Redis server v=8.12.2 sha=0 pyredis=2.0.0", "", ()),
        ("Redis server v=8.12.2 sha=0", "tls-cluster yes", ()),
        ("Redis server v=8.12.2 sha=0", "cluster-bus-port-protected-mode yes", ()),
    ],
)
def test_the_protection_is_waived_only_where_redis_would_not_start(
    banner: str, line: str, expected: tuple[str, ...]
) -> None:
    program = sys.executable, "-S", "-c", f"print({banner!r})"
    assert bus_options(NodeSpec(program, 1, directives=("cluster-enabled yes", line))) == expected
    assert bus_options(NodeSpec(program, 1, directives=(line,))) == ()
