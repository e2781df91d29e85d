"""The options that a server other than pyredis needs in a deployment, depending on its release."""

import re
import subprocess
from functools import cache
from typing import Final

from pyredis.local.layout import PYREDIS, NodeSpec, Program

_BUS_PROTECTION: Final = "cluster-bus-port-protected-mode"
_BUS_PROTECTED_SINCE: Final = (8, 12)
_VERSION_TIMEOUT_S: Final = 10


def bus_options(node: NodeSpec) -> tuple[str, ...]:
    """Return the options without which a cluster node's program would refuse to start.

    Since 8.12, Redis demands TLS on the bus unless that is waived. Most older releases reject the
    directive, so it cannot be in every node's file.
    """
    lines = [line.lower() for line in node.directives]
    is_decided = "tls-cluster yes" in lines or any(_BUS_PROTECTION in line for line in lines)
    if "cluster-enabled yes" not in lines or is_decided or _is_pyredis(node.program):
        return ()
    is_protected = _redis_version(node.program) >= _BUS_PROTECTED_SINCE
    return (f"--{_BUS_PROTECTION}", "no") if is_protected else ()


def _is_pyredis(program: Program) -> bool:
    """Return whether a program is pyredis or one of its modules, whose start would take long."""
    return " ".join(program).startswith(" ".join(PYREDIS))


@cache
def _redis_version(program: Program) -> tuple[int, ...]:
    """Return the major and minor version of a program, or () if it is not Redis."""
    try:
        banner = subprocess.check_output(
            [*program, "--version"],
            stdin=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            timeout=_VERSION_TIMEOUT_S,
        )
    except OSError, subprocess.SubprocessError:
        return ()  # Its start reports the cause.
    found = re.match(rb"Redis server v=(\d+)\.(\d+)", banner)
    return tuple(map(int, found.groups())) if found and b"pyredis" not in banner else ()
