"""The entry point of an observed node: ``python -m pyredis.testbed.probes NAME CONFIG_FILE``.

It runs the unchanged server, and attaches a ``Probe``. Imports take most of the time that a group
needs to start, so each node imports only its own kind of server, as in ``pyredis/__main__.py``.
"""

import os
import signal
import sys

from pyredis.base.starting import importing
from pyredis.base.system.console import ignore_locale

with importing():
    from pyredis.commands.table import command_catalog
    from pyredis.config.config import Config
    from pyredis.lab.run.narrator import Narrator
    from pyredis.server.data_node import DataServer
    from pyredis.server.launch import launch
    from pyredis.server.program import Program
    from pyredis.testbed.probes.hub import RULES_VARIABLE
    from pyredis.testbed.probes.probe import Probe


def main(name: str, *arguments: str) -> int:
    """Run the node ``name`` with the arguments of redis-server, and return its exit status."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # the server installs its own handler later
    ignore_locale()
    if "--sentinel" in arguments:
        words = [each for each in arguments if each != "--sentinel"]
        return launch(words, _sentinel(name))
    return launch(arguments, DataServer, lambda config: _data_server(name, config))


def _sentinel(name: str) -> type[Program]:
    """Return the class of an observed Sentinel."""
    with importing(freeze=True):
        from pyredis.lab.sentinel.narrator import SentinelNarrator
        from pyredis.sentinel.server.process import SentinelProcess

    return _with_probe(SentinelProcess, name, SentinelNarrator())


def _data_server(name: str, config: Config) -> type[Program]:
    """Return the class of the observed server that the configuration selects."""
    with importing(freeze=True):
        command_catalog()  # This imports the handlers of all commands.
        if config.cluster_enabled:
            from pyredis.cluster.server.process import ClusterServer
            from pyredis.lab.cluster.narrator import ClusterNarrator

            return _with_probe(ClusterServer, name, ClusterNarrator())
        if config.raft_nodes:
            from pyredis.lab.raft.narrator import RaftNarrator
            from pyredis.raft.server.process import RaftServer
            from pyredis.testbed.probes.raft_rules import load_rules

            if path := os.environ.get(RULES_VARIABLE):
                RaftServer.rules = load_rules(path)
            return _with_probe(RaftServer, name, RaftNarrator())
        return _with_probe(DataServer, name, Narrator())


def _with_probe(base: type[Program], name: str, narrator: Narrator) -> type[Program]:
    """Return a subclass of a server that attaches a probe before it opens any link."""

    # mypy cannot check a base class that is chosen at run time.
    class Observed(base):  # type: ignore[misc, valid-type]
        def prepare(self) -> None:
            super().prepare()
            self.probe = Probe(self, name, narrator)

    return Observed


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
