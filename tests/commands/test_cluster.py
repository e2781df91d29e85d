"""Cluster commands with cluster mode disabled."""

from __future__ import annotations

import pytest

from pyredis.commands.table import command_table
from tests.support import DifferentialClient, EngineClient

NAMES = [
    entry.spec.name
    for entry in command_table().all()
    if entry.spec.group == "cluster" or entry.spec.name == "ASKING"
]


@pytest.mark.parametrize("name", NAMES)
def test_cluster_commands_report_that_cluster_mode_is_disabled(
    both: DifferentialClient, client: EngineClient, name: str
) -> None:
    """Arity is checked first; after that, all subcommands give the same error."""
    if name == "CLUSTER MYSHARDID":  # newer than the reference
        assert client("CLUSTER", "MYSHARDID") == b"ERR This instance has cluster support disabled"
        return
    for count in range(4):
        both(*name.split(), *["1"] * count)


def test_unknown_subcommand_matches_redis(both: DifferentialClient) -> None:
    both("CLUSTER", "NOTHING")
