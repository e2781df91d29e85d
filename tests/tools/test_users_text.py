"""Passwords and names reach the server as the user gave them."""

import pytest

from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.testing import SentinelGroup, Server, UsageError
from pyredis.tools import cli
from pyredis.tools.console import ToolError
from pyredis.tools.up import options

PASSWORDS = ["-Kx9Z", "-dK9", "--x-y", "-h1", "-a=b c", "caf\udce9"]


@pytest.mark.parametrize("password", PASSWORDS)
def test_cli_logs_in(password, capfd):
    with Server(password=password) as server:
        for login in (["-p", str(server.port), "-a", password], ["-u", server.url]):
            assert cli.main(["cli", *login, "RPUSH", "list", "-a", "-z"], "pyredis") == 0
    assert capfd.readouterr().out.split() == ["2", "4"]


@pytest.mark.parametrize("password", PASSWORDS)
def test_up_takes_values_with_hyphens(password):
    words = ["--requirepass", password, "--user", "ada", "-debug", "-hset", "-d", "--hz", "5"]
    group, given = options.parse("up", "", words, "")
    assert [each.values for each in group.directives] == [
        [password],
        ["ada", "-debug", "-hset"],
        ["5"],
    ]
    assert given.detach


@pytest.mark.parametrize("following", ["--web", "--hz=5"])
def test_a_forgotten_value_is_reported(following):
    with pytest.raises(ToolError, match="--requirepass needs a value"):
        options.parse("up", "", ["--requirepass", following], "")


def test_a_comma_in_a_groups_name_is_reported():
    with pytest.raises(UsageError, match="no comma"):
        SentinelGroup(name="a,b")
    with SentinelGroup() as group:
        sentinel = group.sentinels[0]
        sentinel._call("SENTINEL", "MONITOR", "a,b", "127.0.0.1", group.primary.port, 1)
        assert "cannot find each other" in str(sentinel.log)


def test_why_finds_a_group_whose_name_is_not_utf8(capfd):
    with SentinelGroup(name="caf\udce9") as group:
        assert cli.main(["why", f"127.0.0.1:{group.sentinels[0].port}"], "pyredis") == 0
    output = capfd.readouterr().out
    assert ("caf" in output, "No such master" in output) == (True, False)


def test_the_number_of_nodes_is_limited():
    options.parse("up", "cluster", ["--shards", "50", "--replicas", "2"], "")
    with pytest.raises(ToolError, match="150 nodes"):
        options.parse("up", "cluster", ["--shards", "38", "--replicas", "3"], "")
    assert len(parse_scenario("cluster 25 x 10\nend 1s").nodes) == 250
    for text in ("cluster 26 x 50", "nodes " + " ".join(f"n{each}" for each in range(100_000))):
        with pytest.raises(ScenarioError, match="at most 250"):
            parse_scenario(text)
