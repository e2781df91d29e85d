"""The option ``--server [NODE,NODE=]PROGRAM`` of ``pyredis lab run``."""

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.tools.lab.run import _parse_programs


@pytest.mark.parametrize(
    ("prefix", "nodes"),
    [("", ["a", "b"]), ("a=", ["a"]), ("b,s=", ["b", "s"]), ("sentinels=", ["s"])],
)
@pytest.mark.parametrize(
    "program", ["redis-server", "env FOO=1 redis-server", "/opt/version=8/redis-server"]
)
def test_only_names_before_an_equals_sign_select_nodes(
    prefix: str, nodes: list[str], program: str
) -> None:
    scenario = parse_scenario("nodes a b\nsentinels s\nmonitor m a quorum 1\nend 1s")
    programs = _parse_programs([prefix + program], scenario)
    assert programs == {node: program.split() for node in nodes}
