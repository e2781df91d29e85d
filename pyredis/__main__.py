"""The entry point of ``pyredis-server`` and ``python -m pyredis``.

As in Redis, ``--sentinel`` or the program name redis-sentinel starts a Sentinel, and
``cluster-enabled`` starts a cluster node. ``raft-nodes`` starts a member of a Raft group.

This module imports almost nothing at the top. Startup time is mostly imports, and Ctrl-C during
them should end the process immediately and without a traceback, as it would a C program.
"""

import os
import signal
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from pyredis.base.starting import importing, load
from pyredis.base.system.console import ignore_locale

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.server.program import Program


def main(
    arguments: Sequence[str] | None = None,
    on_config: Callable[[Config], None] | None = None,
    *,
    stands_in: bool = False,
) -> int:
    """Run a server with redis-server's command-line arguments, and return the exit status.

    ``on_config`` receives the configuration of a data server, before that opens its ports. A
    server that ``stands_in`` for Redis has the defaults of ``config/redis_values.py``.
    """
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # the server installs its own handler later
    if arguments is None:
        ignore_locale()
    words = sys.argv[1:] if arguments is None else arguments
    if "--sentinel" in words or "redis-sentinel" in os.path.basename(sys.argv[0]):
        from pyredis.sentinel.__main__ import main as run_sentinel

        return run_sentinel(words, stands_in=stands_in)
    # Otherwise importing numpy starts a thread for each core, and threads make fork unsafe.
    os.environ["OPENBLAS_NUM_THREADS"] = "1"
    with importing(freeze=True):
        from pyredis.commands.table import command_catalog
        from pyredis.server.data_node import DataServer
        from pyredis.server.launch import launch

        command_catalog()

    def choose(config: Config) -> type[Program]:
        if on_config is not None:
            on_config(config)
        return _program(config)

    return launch(words, DataServer, choose, stands_in=stands_in)


def _program(config: Config) -> type[Program]:
    """Return the server class that the configuration selects."""
    if config.cluster_enabled:
        with importing(freeze=True):
            from pyredis.cluster.server.process import ClusterServer

        return ClusterServer
    if config.raft_nodes:
        with importing(freeze=True):
            from pyredis.raft.server.process import RaftServer

        return RaftServer
    from pyredis.server.data_node import DataServer

    return DataServer


if __name__ == "__main__":
    first = "".join(sys.argv[1:2])
    if first[:1].isalpha() and first.replace("-", "").isalpha() and not os.path.exists(first):
        # A word such as "lab" is a command of ``pyredis``. The server itself imports no tool.
        tools = load("pyredis.tools.cli")
        if first in tools.COMMANDS:
            sys.exit(tools.main())
    sys.exit(main())
