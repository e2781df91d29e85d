"""Cluster commands with cluster mode disabled."""

import pytest

from pyredis.commands.table import command_table
from tests.support import DifferentialClient

NAMES = [
    entry.spec.name
    for entry in command_table().all()
    if entry.spec.group == "cluster" or entry.spec.name == "ASKING"
]


@pytest.mark.parametrize("name", NAMES)
def test_cluster_commands_report_that_cluster_mode_is_disabled(
    both: DifferentialClient, name: str
) -> None:
    """Arity is checked first; after that, all subcommands give the same error."""
    for count in range(4):
        both(*name.split(), *["1"] * count)


def test_unknown_subcommand_matches_redis(both: DifferentialClient) -> None:
    both("CLUSTER", "NOTHING")
