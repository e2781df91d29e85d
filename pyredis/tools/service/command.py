"""The command line of ``pyredis service``, with ``start`` and the probes."""

import argparse
import os
from collections.abc import Sequence
from typing import Final

from pyredis.base.system import processes
from pyredis.base.system.interpreter import python_command
from pyredis.persistence.aof.manifest import ManifestError
from pyredis.protocol.client.blocking import ResponseError
from pyredis.tools.console import Arguments, ToolError, cause, exit_on_signals
from pyredis.tools.service.files import configure_node, configure_sentinel
from pyredis.tools.service.handover import handover
from pyredis.tools.service.settings import GROUP, Settings, read_settings
from pyredis.tools.up import control

_DESCRIPTION: Final = """\
Run a server under Docker or Kubernetes, with its files in the working directory.

  start      write the configuration for the server's current role, and run the server
  live       exit with 0 if the server answers PING, even with an error such as LOADING
  ready      exit with 0 if it can serve clients; in a container that runs "pyredis up" instead,
             once that group has started
  handover   before a node of a Sentinel group stops: a primary switches to a replica that stays,
             without losing writes; a replica waits for a primary that is stopping too

The environment describes the server:

  PYREDIS_ROLE        node (of a Sentinel group; the default), sentinel or cluster
  PYREDIS_NAME        the host name at which the others reach it; not an address that may change
  PYREDIS_SENTINELS   the host names of all Sentinels, separated by commas; none for a single node
  PYREDIS_PRIMARY     the PYREDIS_NAME of the node that is the primary of a new group
  PYREDIS_PEERS       the host names of all cluster nodes; one that has lost its files asks them
  PYREDIS_CONFIG_DIR  the folder with node.conf, sentinel.conf and cluster.conf (/etc/pyredis)
  PYREDIS_TLS_DIR     a folder with tls.crt, tls.key and ca.crt; if set, all connections use TLS
  REDISCLI_AUTH       the password of all nodes and Sentinels; required

Nodes use port 6379 and Sentinels port 26379. In a Sentinel group, a name may have another port, as
in localhost:6380. The name of the group is mymaster.
"""


def start(settings: Settings, options: Sequence[str]) -> int:
    """Write the configuration, and replace this process with the server. Raises ToolError."""
    exit_on_signals()  # process 1 of a container ignores the signals that it has no handler for
    try:
        if settings.role == "sentinel":
            module = "pyredis.sentinel"
            path = configure_sentinel(settings)
        else:
            module = "pyredis"
            path = configure_node(settings)
    except OSError as error:
        raise ToolError(cause(error, os.getcwd())) from error
    except ManifestError as error:
        raise ToolError(str(error)) from error
    processes.restart(python_command("-m", module, str(path), *options))


def live(settings: Settings) -> None:
    """Raise ClientError unless the server answers. A restart would not cure an error reply."""
    try:
        with settings.connect("127.0.0.1", settings.port) as client:
            client.call("PING")
    except ResponseError:
        pass


def ready(settings: Settings) -> None:
    """Raise ToolError or ClientError unless the server can serve clients."""
    with settings.connect("127.0.0.1", settings.port) as client:
        client.call("PING")
        if settings.role == "sentinel":
            # Not CKQUORUM: that would take a healthy Sentinel out of service when others fail.
            client.call("SENTINEL", "MASTER", GROUP)
            return
        if client.info("replication").get("master_link_status") == "down":
            raise ToolError("The replica is not in sync with its primary.")
        if settings.role == "cluster" and b"cluster_state:ok" not in client.call("CLUSTER", "INFO"):
            raise ToolError("The cluster is down, or this node has not joined it.")


def _groups() -> list[control.Description]:
    """Return the running groups of ``pyredis up``. Raises ToolError if one does not respond."""
    try:
        homes = control.running()
    except ToolError:
        return []
    return [control.describe(home) for home in homes]


def main(arguments: list[str], program: str = "pyredis service") -> int:
    """Run ``pyredis service``, and return the exit status. Raises ToolError or ClientError."""
    actions = {"live": live, "ready": ready, "handover": handover}
    parser = Arguments(
        program, description=_DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("command", choices=["start", *actions])
    parser.add_argument(
        "options", nargs=argparse.REMAINDER, help="for start: directives, such as --maxmemory 2gb"
    )
    parsed = parser.parse_args(arguments)
    if parsed.options and parsed.command != "start":
        parser.error(f"{parsed.command} takes no options")
    if parsed.command == "ready" and "PYREDIS_NAME" not in os.environ and (groups := _groups()):
        # The faults that the user injects later do not make the container unhealthy.
        if not all(group["is_ready"] for group in groups):
            raise ToolError("The group is still starting.")
        return 0
    settings = read_settings(os.environ)
    if parsed.command == "start":
        return start(settings, parsed.options)
    actions[parsed.command](settings)
    return 0
