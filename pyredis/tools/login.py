"""The command-line options with which the tools connect to a node: credentials and TLS."""

from __future__ import annotations

import argparse
import os

from pyredis.protocol.client.blocking import Target
from pyredis.tools.console import ToolError


def add_login(parser: argparse.ArgumentParser) -> None:
    """Add the authentication and TLS options that ``target_of`` reads to a parser."""
    parser.add_argument("--user", default="")
    parser.add_argument(
        "--pass", dest="password", default="", help="password; safer in the variable REDISCLI_AUTH"
    )
    parser.add_argument("--tls", action="store_true")
    parser.add_argument("--cacert", default="")
    parser.add_argument("--cert", default="")
    parser.add_argument("--key", default="")
    parser.add_argument("--insecure", action="store_true", help="do not verify the certificate")


def target_at(options: argparse.Namespace, address: str) -> Target:
    """Return the target for ``host:port``, with the ``add_login`` options. Raises ToolError."""
    host, _, port = address.rpartition(":")
    if not port.isdecimal() or not 0 < int(port[:6]) < 1 << 16:
        raise ToolError(f"{address}: expected host:port")
    return target_of(options, host.strip("[]") or "127.0.0.1", int(port))


def target_of(options: argparse.Namespace, host: str, port: int, unix_path: str = "") -> Target:
    """Return the target for an address, with the ``add_login`` options."""
    return Target(
        host,
        port,
        unix_path,
        options.user,
        options.password or os.environ.get("REDISCLI_AUTH", ""),
        options.tls,
        options.cacert,
        options.cert,
        options.key,
        options.insecure,
    )
