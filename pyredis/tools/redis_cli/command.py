"""``pyredis cli``: send commands to a node, from a terminal, a script or a pipe.

    pyredis cli -p 6380                 a prompt with history, completion and hints
    pyredis cli SET greeting hello      one command
    pyredis cli < commands.txt          one command on each line
    pyredis cli --scan --pattern 'a:*'  list keys
    pyredis cli --pipe < commands.txt   send many commands quickly

It has the most used options of redis-cli, and the same output: at a terminal with types and quotes,
in a pipe without.
"""

from __future__ import annotations

import argparse
import os
import sys
from urllib.parse import unquote, urlsplit

from pyredis.base.version import REDIS_VERSION
from pyredis.protocol.client.blocking import Target
from pyredis.protocol.client.replies import Failure
from pyredis.tools.console import Arguments, ToolError
from pyredis.tools.redis_cli import bulk
from pyredis.tools.redis_cli.reply_format import pretty, raw
from pyredis.tools.redis_cli.session import Session


def _parser(program: str) -> argparse.ArgumentParser:
    parser = Arguments(program, usage="%(prog)s [options] [command [argument ...]]", add_help=False)
    add = parser.add_argument
    add("--help", action="help", help="show this help")
    add("-v", "--version", action="version", version=f"redis-cli {REDIS_VERSION}")
    add(
        "-h",
        dest="host",
        nargs="?",
        default="127.0.0.1",
        help="host (default: 127.0.0.1); without a value, show help",
    )
    add("-p", dest="port", type=int, default=6379, help="port (6379)")
    add("-s", dest="socket", default="", help="path of a Unix socket, in place of host and port")
    add("-u", dest="uri", default="", help="redis://user:password@host:port/database")
    add("--user", default="")
    add("-a", "--pass", dest="password", help="password; safer in the variable REDISCLI_AUTH")
    add("-n", dest="database", default="0", help="database number")
    add("-2", dest="protocol", action="store_const", const="2", help="use RESP2")
    add("-3", dest="protocol", action="store_const", const="3", help="use RESP3")
    add("-c", dest="follows", action="store_true", help="cluster: follow MOVED and ASK")
    add("-x", dest="last_from_stdin", action="store_true", help="read the last argument from stdin")
    add(
        "-e",
        dest="errors_fail",
        action="store_true",
        help="exit with status 1 on an error reply",
    )
    add("--raw", dest="raw", action="store_true", help="use raw output, even on a terminal")
    add("--no-raw", dest="raw", action="store_false", help="use formatted output, even in a pipe")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--pipe", action="store_true", help="send the commands on stdin in batches")
    mode.add_argument("--scan", action="store_true", help="list the keys of this node")
    add("--pattern", help="with --scan: list only the keys that match")
    add("--count", type=int, help="with --scan: how many keys each SCAN examines (default: 1000)")
    add("--tls", action="store_true")
    add("--cacert", default="")
    add("--cert", default="")
    add("--key", default="")
    add("--insecure", action="store_true", help="do not verify the certificate")
    add("words", nargs=argparse.REMAINDER, help=argparse.SUPPRESS)
    parser.set_defaults(raw=not sys.stdout.isatty())
    return parser


def main(arguments: list[str], program: str = "pyredis cli") -> int:
    """Run ``pyredis cli``, and return the exit status."""
    parser = _parser(program)
    options = parser.parse_args(arguments)
    if options.host is None:
        parser.print_help()
        return 0
    if not options.scan and (options.pattern is not None or options.count is not None):
        parser.error("--pattern and --count require --scan")
    if (options.scan or options.pipe) and (options.words or options.last_from_stdin):
        parser.error("--scan and --pipe cannot be combined with a command")
    session = Session(_target(options), options)
    if options.pipe:
        return bulk.pipe(session.connect(), sys.stdin.buffer)
    if options.scan:
        pattern = os.fsencode("*" if options.pattern is None else options.pattern)
        count = 1000 if options.count is None else options.count
        bulk.scan(session.connect(), pattern, count, raw if options.raw else pretty)
        return 0
    words = [os.fsencode(word) for word in options.words]
    if options.last_from_stdin:
        words.append(sys.stdin.buffer.read())
    if words:
        reply = session.run(words)
        return int(options.errors_fail and isinstance(reply, Failure))
    if sys.stdin.isatty():
        from pyredis.tools.redis_cli.prompt import interact

        return interact(session)
    for line in sys.stdin.buffer:
        session.run_line(line)
    return 0


def _target(options: argparse.Namespace) -> Target:
    """Return the node to connect to. The URI overrides other options. Raises ToolError."""
    try:
        uri = urlsplit(options.uri)
        port = uri.port or options.port
    except ValueError as error:
        raise ToolError(f"The URI {options.uri} is wrong: {error}") from error
    if options.uri and uri.scheme not in ("redis", "rediss"):
        raise ToolError("A URI begins with redis:// or rediss://")
    options.database = uri.path.strip("/") or options.database
    password = options.password
    if password is None:
        password = os.environ.get("REDISCLI_AUTH", "")
    return Target(
        uri.hostname or options.host,
        port,
        options.socket,
        unquote(uri.username or "") or options.user,
        unquote(uri.password or "") or password,
        options.tls or uri.scheme == "rediss",
        options.cacert,
        options.cert,
        options.key,
        options.insecure,
    )
