"""How every tool names a server and logs in to it.

A server is named by an argument, or by the options of redis-cli:

    rediss://ada:secret@db.example:6380    a URL; also redis:// and unix:///path
    db.example:6379                        an address
    node-2, sentinel-1, primary            a node of the group that ``pyredis up`` is running

Without a name, it is that group's primary, or else 127.0.0.1:6379. For a node of such a group, the
group supplies the password and the certificate authority, unless the user gives others.
"""

# Python 3.15 imports these on first use. Most command lines need neither.
__lazy_modules__ = ["shlex", "urllib.parse"]

import argparse
import contextlib
import os
import re
import shlex
from typing import Any, Final
from urllib.parse import parse_qsl, quote, unquote, urlsplit

from pyredis.protocol.client.blocking import Target
from pyredis.tools.console import ToolError
from pyredis.tools.up import control

SERVER: Final = re.compile(r"\w+://.*|[^/\\]*:\d+|(node|sentinel)-\d+|primary")
"""What tells the name of a server from other arguments, such as a command or a node's ID."""
SERVER_HELP: Final = (
    "a URL (redis://, rediss://, unix://), HOST:PORT, or a node of 'pyredis up' such as node-2 "
    "(default: the primary of that group, or else 127.0.0.1:6379)"
)
_DEFAULT: Final = Target()
_URL_FILES: Final = {
    "ssl_ca_certs": "ca_file",
    "ssl_certfile": "cert_file",
    "ssl_keyfile": "key_file",
}
"""The parameters of a URL, as redis-py names them."""


def add_server(parser: argparse.ArgumentParser) -> None:
    """Add the optional argument ``server``, and the options of ``add_login``."""
    parser.add_argument("server", nargs="?", default="", metavar="SERVER", help=SERVER_HELP)
    add_login(parser)


def add_login(parser: argparse.ArgumentParser) -> None:
    """Add the options that ``target_at`` reads. They are those of redis-cli."""
    add = parser.add_argument_group("connection", conflict_handler="resolve").add_argument
    add(
        "-u",
        dest="url",
        default="",
        metavar="SERVER",
        help="the server, in the same form as SERVER",
    )
    add(
        "-h",
        "--host",
        nargs="?",
        action=_HostOrHelp,
        help="the server's host; without a value, show this help",
    )
    add(
        "-p",
        "--port",
        type=_port,
        help="the server's port; with a node's name, it selects a group of 'pyredis up'",
    )
    add("-s", "--socket", default="", help="path of a Unix socket, in place of host and port")
    add("--user", default="", help="ACL user")
    add("-a", "--pass", dest="password", help="password; safer in the variable REDISCLI_AUTH")
    # Scripts for redis-cli pass this. We never warn about a password among the arguments.
    add("--no-auth-warning", action="store_true", help=argparse.SUPPRESS)
    add("--tls", action="store_true", help="connect with TLS, as rediss:// does")
    add("--cacert", default="", metavar="FILE", help="the certificate authority to trust")
    add("--cert", default="", metavar="FILE", help="this client's certificate")
    add("--key", default="", metavar="FILE", help="the private key of that certificate")
    add("--insecure", action="store_true", help="do not verify the server's certificate")


def add_sentinel_login(parser: argparse.ArgumentParser) -> None:
    """Add ``--sentinel-pass``, for a tool that talks to data servers and to their Sentinels."""
    parser.add_argument(
        "--sentinel-pass",
        default=os.environ.get("REDISCLI_SENTINEL_AUTH", ""),
        metavar="PASSWORD",
        help="the Sentinels' password, if it differs; safer in REDISCLI_SENTINEL_AUTH",
    )


class _HostOrHelp(argparse.Action):
    def __call__(
        self,
        parser: argparse.ArgumentParser,
        options: argparse.Namespace,
        value: object,
        _: str | None = None,
    ) -> None:
        if value is None:
            parser.print_help()
            parser.exit()
        options.host = value


def _port(text: str) -> int:
    if not _is_port(text):
        raise argparse.ArgumentTypeError("expected a port from 1 to 65535")
    return int(text)


def _is_port(text: str) -> bool:
    return text.isdecimal() and 0 < int(text[:6]) < 1 << 16


def target_at(options: argparse.Namespace, name: str = "") -> Target:
    """Return the server with this name, or else the one that the options name. Raises ToolError."""
    target, _ = locate(options, name)
    return target


def as_arguments(target: Target) -> str:
    """Return the arguments that name a server and log in to it, for a command in a hint.

    They are quoted for a shell. They never include the password; see ``password_reminder``.
    """
    path = os.fsencode(os.path.abspath(target.unix_path))
    words = [f"unix://{quote(path)}" if target.unix_path else target.name]
    if target.tls:
        words.append("--tls")
    if target.insecure:
        words.append("--insecure")
    values = {
        "--cacert": target.ca_file,
        "--cert": target.cert_file,
        "--key": target.key_file,
        "--user": target.user,
    }
    for option, value in values.items():
        if value:
            words += [option, value]
    return shlex.join(words)


def password_reminder(target: Target) -> str:
    """Return the words that a hint needs if the server has a password, or else ""."""
    return ", with the password in REDISCLI_AUTH" if target.password else ""


def address_of(options: argparse.Namespace, name: str) -> str:
    """Return ``host:port`` for the name of a server, and any other text, such as an ID, as is."""
    is_address = ":" in name and "://" not in name
    return target_at(options, name).name if SERVER.fullmatch(name) and not is_address else name


def locate(
    options: argparse.Namespace, name: str = ""
) -> tuple[Target, control.Description | None]:
    """Return what ``target_at`` does, and the group of ``pyredis up`` that the server is in."""
    name = name or options.url
    target = _from_options(options)
    has_place = options.host or options.port or options.socket
    if "://" in name:
        target = _with_url(target, name)
        member = _member_at(target)
    elif ":" in name:
        target = _with_address(target, name)
        member = _member_at(target)
    elif has_place and not name:
        member = _member_at(target)
    else:
        member = _member_named(name, options.port or 0, options.host or "")
    if member is None:
        return target, None
    node, group = member
    if not target.password and options.password is None and target.user in ("", node.user):
        target = target._replace(user=node.user, password=node.password)
    tls = target.tls or node.tls
    ca_file = target.ca_file or node.ca_file
    return target._replace(host=node.host, port=node.port, tls=tls, ca_file=ca_file), group


def locate_with_data_login(
    options: argparse.Namespace,
) -> tuple[Target, control.Description | None]:
    """Like ``locate``, for a tool that goes on from the named server to the data servers.

    In a group of ``pyredis up``, these may need a password although the Sentinels do not.
    """
    target, group = locate(options, options.server)
    if group and not target.password:
        primary = Target(*group["targets"][group["primary"]])
        target = target._replace(password=primary.password)
    return target, group


def own_hosts(group: control.Description) -> dict[str, str]:
    """Return the host at which this machine reaches each ``host:port`` of a group's nodes.

    The name that ``pyredis up --host`` announces may resolve only for its clients.
    """
    targets = {name: Target(*fields) for name, fields in group["targets"].items()}
    return {address: targets[name].host for address, name in group["addresses"].items()}


def _from_options(options: argparse.Namespace) -> Target:
    password = os.environ.get("REDISCLI_AUTH", "") if options.password is None else options.password
    # Unlike in redis-cli, a forgotten --tls does not send the password in clear.
    implies_tls = any((options.insecure, options.cacert, options.cert, options.key))
    return Target(
        host=options.host or _DEFAULT.host,
        port=options.port or _DEFAULT.port,
        unix_path=options.socket,
        user=options.user,
        password=password,
        tls=options.tls or implies_tls,
        ca_file=options.cacert,
        cert_file=options.cert,
        key_file=options.key,
        insecure=options.insecure,
    )


def _with_address(target: Target, address: str) -> Target:
    host, _, port = address.rpartition(":")
    if not _is_port(port):
        raise ToolError(f"{address}: expected HOST:PORT or a URL")
    return target._replace(host=host.strip("[]") or _DEFAULT.host, port=int(port), unix_path="")


def _with_url(target: Target, text: str) -> Target:
    """Return a target with the parts that a URL has. Messages omit it, as it may be secret."""
    try:
        url = urlsplit(text)
        port = url.port
    except ValueError as error:
        raise ToolError(f"The URL is wrong: {error}") from error
    if url.scheme not in ("redis", "rediss", "unix"):
        raise ToolError("A URL begins with redis://, rediss:// or unix://")
    files: dict[str, Any] = {}
    for key, value in parse_qsl(url.query, errors="surrogateescape"):
        if key not in _URL_FILES:
            raise ToolError(f"A URL cannot have {key}, only {', '.join(_URL_FILES)}")
        files[_URL_FILES[key]] = value
    return target._replace(
        host=url.hostname or target.host,
        port=port or target.port,
        unix_path=_unquoted(url.path) if url.scheme == "unix" else "",
        user=_unquoted(url.username or "") or target.user,
        password=_unquoted(url.password or "") or target.password,
        tls=target.tls or url.scheme == "rediss" or bool(files),
        **files,
    )


def _unquoted(part: str) -> str:
    return unquote(part, errors="surrogateescape")  # A password need not be UTF-8.


def _member_named(name: str, port: int, host: str) -> tuple[Target, control.Description] | None:
    """Return the node with this name, and its group. Raises ToolError.

    Without a name, it is the primary of the only group, or None if no group runs.
    """
    home = control.enclosing()
    if not name and home and (home / control.DEFAULT_PORT_FILE).exists():
        return None  # A script that has run a plain ``redis-server`` means that server.
    try:
        control.running()
    except ToolError:
        if not name:
            return None
        if SERVER.fullmatch(name):
            raise
        raise ToolError(f"{name}: expected HOST:PORT or a URL") from None
    group = control.describe(control.choose([name], port, host))
    if name in ("", "primary"):
        name = group["primary"]
    elif name not in group["targets"]:
        names = ", ".join(group["targets"])
        raise ToolError(f"{name}: expected HOST:PORT, a URL, or one of {names}")
    return Target(*group["targets"][name]), group


def _member_at(target: Target) -> tuple[Target, control.Description] | None:
    """Return the node of a running group that listens at a target's address, and that group."""
    if not target.unix_path:
        with contextlib.suppress(ToolError):
            for home in control.running():
                for node in control.nodes_of(home):
                    if node.port == target.port and node.is_at(target.host):
                        group = control.describe(home)
                        return Target(*group["targets"][node.name]), group
    return None
