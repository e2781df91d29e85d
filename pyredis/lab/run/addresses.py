"""Turns the names and placeholders of a scenario into the addresses of a simulation.

This happens each time that a command is sent, because a fault can give a host a new address.
"""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from pyredis.lab.nodes.server import PORT
from pyredis.lab.scenario.configuration import resolve
from pyredis.lab.scenario.vocabulary import ADDRESS_COMMANDS
from pyredis.lab.world.dns import expand_addresses
from pyredis.protocol.client.replies import show

if TYPE_CHECKING:
    from pyredis.lab.run.simulation import Simulation


def expand_text(run: Simulation, text: str) -> str:
    """Replace placeholders with the current addresses of nodes and the IDs of cluster nodes."""
    if "{" not in text:
        return text
    for name, server in run.servers.items():
        text = expand_addresses(text, name, server.host.address)
    if run.scenario.is_cluster:
        for name, node in run.nodes.items():
            text = text.replace(f"{{{name}}}", f"{node.host.address} {PORT}")
            text = text.replace(f"{{{name}.host}}", node.host.address)
            if f"{{{name}.id}}" in text:
                text = text.replace(f"{{{name}.id}}", show(node.ask_now("CLUSTER", "MYID")))
    return resolve(text, run.scenario)


def expand_arguments(run: Simulation, argv: Iterable[str]) -> list[str]:
    """Expand the placeholders in a command; ``{n1}`` becomes two arguments, host and port."""
    found: list[str] = []
    for arg in argv:
        words = expand_text(run, arg)
        is_address = arg.startswith("{") and arg[1:-1] in run.servers
        found += words.split() if is_address else [words]
    return found


def expand_node_names(run: Simulation, argv: Sequence[str]) -> Sequence[str]:
    """Replace the names of data nodes with host and port, in a command such as REPLICAOF."""
    command = argv[0].upper()
    if command not in ADDRESS_COMMANDS:
        return argv
    # FAILOVER TO needs the address that a replica announces: with Sentinels, that is its name.
    needs_ip = command == "FAILOVER" and not run.scenario.sentinels
    arguments: list[str] = []
    for word in argv:
        if word in run.nodes:
            word = run.ip_and_port(word) if needs_ip else f"{word} {PORT}"
        arguments += word.split()
    return arguments
