"""The options that a cluster node of Redis needs, by its release."""

import sys

import pytest

from pyredis.local import NodeSpec
from pyredis.local.foreign import bus_options
from pyredis.local.layout import PYREDIS, STAND_IN
from pyredis.testbed.probes.hub import probed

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


@pytest.mark.parametrize("program", [PYREDIS, STAND_IN, probed("node-1")])
def test_pyredis_is_not_started_to_ask_for_its_version(
    program: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyredis.local.foreign._redis_version", pytest.fail)
    assert bus_options(NodeSpec(program, 1, directives=("cluster-enabled yes",))) == ()
