"""The configuration files of a scenario's servers: the lab's defaults, and address placeholders."""

from typing import Final

from pyredis.lab.nodes.server import PORT
from pyredis.lab.scenario.groups import SENTINEL_PORT
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.world.dns import expand_addresses, initial_address

LAB_DIRECTIVES: Final = ("enable-debug-command yes",)
"""Lines that the lab adds for every data node, in the simulator and on real processes."""
CLUSTER_DEFAULTS: Final = ("repl-diskless-sync-delay 0",)
SENTINEL_DIRECTIVES: Final = (f"port {SENTINEL_PORT}",)
SENTINEL_DEFAULTS: Final = (
    "hz 1",  # fewer cron events make long runs cheaper
    "sentinel resolve-hostnames yes",
    "sentinel announce-hostnames yes",
)


def resolve(text: str, scenario: Scenario) -> str:
    """Replace placeholders such as ``{n1}``, ``{n1.host}`` and ``{n1.ip}`` with node addresses."""
    if "{" not in text:
        return text
    hosts = (*scenario.nodes, *(load.name for load in scenario.loads), *scenario.sentinels)
    for name in scenario.servers:
        text = expand_addresses(text, name, initial_address(hosts.index(name) + 1))
        port = str(PORT if name in scenario.nodes else SENTINEL_PORT)
        text = text.replace(f"{{{name}}}", f"{name} {port}")
        text = text.replace(f"{{{name}.host}}", name)
        text = text.replace(f"{{{name}.port}}", port)
    return text


def mode_directives(scenario: Scenario) -> list[str]:
    """Return the lines that make a simulated node a member of a cluster or a Raft group, if any."""
    if scenario.is_cluster:
        return ["cluster-enabled yes"]
    if scenario.is_raft:
        members = " ".join(f"{each}:{PORT}" for each in scenario.nodes)
        return [f"raft-nodes {members}"]
    return []


def directives(scenario: Scenario, name: str) -> list[str]:
    """Return the lines of a node's configuration file: lab defaults, scenario lines, fixed lines.

    In scenarios with Sentinels, nodes announce host names, which are easier to read than addresses.
    """
    lines = [resolve(each, scenario) for each in scenario.directives(name)]
    if scenario.is_cluster:
        return ["hz 1", *CLUSTER_DEFAULTS, *lines, *LAB_DIRECTIVES, *mode_directives(scenario)]
    if scenario.is_raft:
        return ["hz 1", 'save ""', *lines, *LAB_DIRECTIVES, *mode_directives(scenario)]
    if name in scenario.sentinels:
        return [*SENTINEL_DEFAULTS, f"sentinel announce-ip {name}", *lines, *SENTINEL_DIRECTIVES]
    if scenario.sentinels:
        lines = ["hz 1", f"replica-announce-ip {name}", *lines]
    return [*lines, *LAB_DIRECTIVES]
