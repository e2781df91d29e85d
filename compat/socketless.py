"""``python -m compat.socketless``: run redis-py's test suite through the transport of FakeRedis.

    python -m compat.socketless                 both protocols, sync and asyncio tests
    python -m compat.socketless --protocol 3 --kind sync --select pubsub

The tests are those of ``compat.suites`` that need only one server. They run against a
``FakeServer`` inside pytest's process (see ``socketless_plugin.py``). Those that fail run a second
time, since some depend on timing, and then against a pyredis process. The rule: **a test that
passes over a socket must pass without one**, unless ``ABOUT_SOCKETS`` names it.
"""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from typing import Final

from compat.environments import Outcomes, new_server
from compat.suites import PROTOCOLS, Suite
from pyredis import local
from pyredis.tools.console import exit_on_signals

KINDS: Final = ("sync", "asyncio")
ABOUT_SOCKETS: Final[dict[str, str]] = {
    "TestMaintenanceNotificationsHandlingSingleProxy": "replaces socket.socket with a mock server",
    "test_handshake_failure_when_enabled": "replaces socket.socket with a mock server",
    "test_external_auth_provider_error": "replaces socket.socket with a mock server",
    "test_connect_with_retries": "makes the writes of a socket fail",
    "test_close_connection_in_parent": "shares a socket with a forked child",
    "tests/test_asyncio/test_cwe_404.py": "connects through a TCP proxy",
}
"""Maps a test file, class or function to what it does with a socket."""

_MARKS: Final = "not (redismod or ssl or cp_integration or onlycluster or replica)"
_OF_OTHER_SERVERS: Final = (
    "scenario multidb* http sentinel* cluster* ssl bloom json search* timeseries"
)


def tests_of(kind: str) -> list[str]:
    """Return the pytest arguments that select the sync or the asyncio tests of one server."""
    left_out = [
        f"--ignore-glob=*/test_{name}{end}"
        for name in _OF_OTHER_SERVERS.split()
        for end in ("", ".py")
    ]
    left_out += ["--deselect=tests/test_cache.py::TestS"]  # Sentinel and SSL
    if kind == "sync":
        return ["-m", _MARKS, "tests", "--ignore=tests/test_asyncio", *left_out]
    return ["-m", _MARKS, "tests/test_asyncio", *left_out]


def without_socket(suite: Suite, protocol: str, tests: Sequence[str]) -> Outcomes:
    """Run pytest with the arguments ``tests`` against a new ``FakeServer``."""
    arguments = ["-p", "compat.socketless_plugin", *tests]
    return suite.outcomes("redis://localhost:6379/9", protocol, arguments)


def with_outcome(outcomes: Outcomes, wanted: str) -> list[str]:
    """Return the IDs of the tests with the outcome ``wanted``."""
    return [test for test, (outcome, _) in outcomes.items() if outcome == wanted]


def check(suite: Suite, protocol: str, kind: str, select: Sequence[str]) -> bool:
    """Print the result of a run; return whether all tests that need a socket are known."""
    found = without_socket(suite, protocol, [*tests_of(kind), *select])
    if failed := with_outcome(found, "failed"):
        found |= without_socket(suite, protocol, failed)
    over_socket: Outcomes = {}
    if failed := with_outcome(found, "failed"):
        with new_server(local.PYREDIS, "--enable-debug-command", "yes") as server:
            over_socket = suite.outcomes(f"redis://localhost:{server.port}/9", protocol, failed)
    fail_on_both = with_outcome(over_socket, "failed")
    different = [test for test in failed if test not in fail_on_both]
    passed = with_outcome(found, "passed")
    print(
        f"RESP{protocol} {kind}: {len(passed)} tests pass without a socket, {len(different)} only "
        f"over one, {len(fail_on_both)} fail in both ways",
        flush=True,
    )
    is_kept = bool(passed)
    for test in different:
        if names := ABOUT_SOCKETS.keys() & test.partition("[")[0].split("::"):
            print(f"  {test} {ABOUT_SOCKETS[names.pop()]}")
        else:
            print(f"  BROKEN {test}\n    {found[test][1]}")
            is_kept = False
    return is_kept


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface. Return 1 if a test needs a socket for no known reason."""
    parser = argparse.ArgumentParser("python -m compat.socketless", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--protocol", choices=PROTOCOLS, action="append", help="both by default")
    parser.add_argument("--kind", choices=KINDS, action="append", help="both by default")
    parser.add_argument("--select", help="a pytest -k expression")
    options = parser.parse_args(arguments)
    suite = Suite.fetch()
    select = ["-k", options.select] if options.select else []
    results = [
        check(suite, protocol, kind, select)
        for protocol in options.protocol or PROTOCOLS
        for kind in options.kind or KINDS
    ]
    return 0 if all(results) else 1


if __name__ == "__main__":
    exit_on_signals()
    raise SystemExit(main())
