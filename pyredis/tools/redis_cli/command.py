"""``pyredis cli``: send commands to a node, from a terminal, a script or a pipe.

    pyredis cli                         a prompt with history, completion and hints
    pyredis cli db.example:6380         the same for another server; see ``login.py``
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
from urllib.parse import urlsplit

from pyredis.base.version import REDIS_VERSION
from pyredis.protocol.client.replies import Failure
from pyredis.tools.console import Arguments
from pyredis.tools.login import SERVER, SERVER_HELP, add_login, locate
from pyredis.tools.redis_cli import bulk
from pyredis.tools.redis_cli.reply_format import pretty, raw
from pyredis.tools.redis_cli.session import Session


def _parser(program: str) -> argparse.ArgumentParser:
    parser = Arguments(program, usage="%(prog)s [options] [SERVER] [command [argument ...]]")
    parser.description = f"SERVER is {SERVER_HELP}."
    add_login(parser)
    add = parser.add_argument
    add("-v", "--version", action="version", version=f"redis-cli {REDIS_VERSION}")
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
    add("words", nargs=argparse.REMAINDER, help=argparse.SUPPRESS)
    parser.set_defaults(raw=not sys.stdout.isatty())
    return parser


def _parse(parser: argparse.ArgumentParser, arguments: list[str]) -> argparse.Namespace:
    """Parse the command line, in which a server's name may precede the command."""
    options = parser.parse_args(arguments)
    if options.words and SERVER.fullmatch(options.words[0]):
        options.url = options.words[0]
        parser.parse_args(options.words[1:], options)  # more options may follow the server
    if not options.scan and (options.pattern is not None or options.count is not None):
        parser.error("--pattern and --count require --scan")
    if (options.scan or options.pipe) and (options.words or options.last_from_stdin):
        parser.error("--scan and --pipe cannot be combined with a command")
    return options


def main(arguments: list[str], program: str = "pyredis cli") -> int:
    """Run ``pyredis cli``, and return the exit status."""
    parser = _parser(program)
    options = _parse(parser, arguments)
    if options.words and options.words[0].upper() == "HELP":
        from pyredis.tools.redis_cli.prompt import describe

        topic = " ".join(options.words[1:]).upper()
        print(describe(topic) if topic else parser.format_help(), end="")
        return 0
    target, group = locate(options)
    if options.url.startswith(("redis://", "rediss://")):
        options.database = urlsplit(options.url).path.strip("/") or options.database
    names_a_node = options.url or options.host or options.port
    if group and group["kind"] == "cluster" and not names_a_node:
        options.follows = True  # The user means the whole cluster.
    return _run(Session(target, options), options)


def _run(session: Session, options: argparse.Namespace) -> int:
    """Run the commands from the source that the options select, and return the exit status."""
    if options.pipe:
        return bulk.pipe(session, sys.stdin.buffer)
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
        return 1 if options.errors_fail and isinstance(reply, Failure) else 0
    if sys.stdin.isatty():
        from pyredis.tools.redis_cli.prompt import interact

        return interact(session)
    for line in sys.stdin.buffer:
        session.run_line(line)
    return 0
