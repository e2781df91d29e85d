"""``pyredis cli``: send commands to a node, from a terminal, a script or a pipe.

    pyredis cli                         a prompt with history, completion and hints
    pyredis cli db.example:6380         the same for another server; see ``login.py``
    pyredis cli SET greeting hello      one command
    pyredis cli < commands.txt          one command on each line
    pyredis cli --scan --pattern 'a:*'  list keys
    pyredis cli --pipe < commands.txt   send many commands quickly
    pyredis cli --cluster create ...    redis-cli's spelling of ``pyredis cluster``

It has the most used options of redis-cli, and the same output: at a terminal with types and quotes,
in a pipe without.
"""

# Python 3.15 imports these on first use. A single command needs none of them.
__lazy_modules__ = ["urllib.parse", "pyredis.base.system.text", "pyredis.tools.redis_cli"]

import argparse
import itertools
import os
import re
import sys
import time
from collections.abc import Iterator
from urllib.parse import urlsplit

from pyredis.base.system.text import SIZE_MAX, as_bytes, open_text, read_utf8
from pyredis.base.version import REDIS_VERSION
from pyredis.protocol.client.replies import Failure
from pyredis.protocol.quoting import split_lines
from pyredis.tools.console import Arguments, ToolError, reason
from pyredis.tools.login import SERVER, SERVER_HELP, add_login, locate, own_hosts
from pyredis.tools.redis_cli import bulk
from pyredis.tools.redis_cli.reply_format import as_csv, as_json, pretty, raw
from pyredis.tools.redis_cli.session import Session, is_quit


def _parser(program: str) -> argparse.ArgumentParser:
    parser = Arguments(program, usage="%(prog)s [options] [SERVER] [command [argument ...]]")
    parser.description = f"SERVER is {SERVER_HELP}."
    parser.epilog = "To create or change a cluster as with redis-cli, see: --cluster help"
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
    add(
        "-r", dest="repeats", type=int, default=1, help="how often to send the command; -1 for ever"
    )
    add(
        "-i",
        dest="interval_s",
        metavar="SECONDS",
        type=_seconds,
        default=0,
        help="with -r: the pause between repetitions",
    )
    add("-t", dest="connect_s", metavar="SECONDS", type=_seconds, help="the timeout for connecting")
    for name, show, text in (
        ("--raw", raw, "use raw output, even on a terminal"),
        ("--no-raw", pretty, "use formatted output, even in a pipe"),
        ("--csv", as_csv, "print replies as CSV"),
        ("--json", as_json, "print replies as JSON; uses RESP3 unless -2 is given"),
    ):
        add(name, dest="show", action="store_const", const=show, help=text)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--pipe", action="store_true", help="send the commands on stdin in batches")
    mode.add_argument("--scan", action="store_true", help="list the keys of this node")
    mode.add_argument("--rdb", metavar="FILE", help="save a snapshot of this node")
    mode.add_argument(
        "--eval", metavar="FILE", help="run a Lua script with: KEY ... , ARGUMENT ..."
    )
    add("--pattern", help="with --scan: list only the keys that match")
    add("--count", type=int, help="with --scan: how many keys each SCAN examines (default: 1000)")
    add("words", nargs=argparse.REMAINDER, help=argparse.SUPPRESS)
    parser.set_defaults(show=pretty if sys.stdout.isatty() else raw)
    return parser


def _seconds(text: str) -> float:
    if not re.fullmatch(r"\d{0,6}\.?\d{1,6}", text):
        raise argparse.ArgumentTypeError("expected a number of seconds, such as 0.5")
    return float(text)


def _parse(parser: argparse.ArgumentParser, arguments: list[str]) -> argparse.Namespace:
    """Parse the command line, in which a server's name may precede the command."""
    options = parser.parse_args(arguments)
    # The words of ``--eval`` are keys, and one such as user:1 looks like an address.
    if options.words and SERVER.fullmatch(options.words[0]) and not options.eval:
        options.url = options.words[0]
        parser.parse_args(options.words[1:], options)  # more options may follow the server
    if not options.scan and (options.pattern is not None or options.count is not None):
        parser.error("--pattern and --count require --scan")
    if (options.scan or options.pipe) and (options.words or options.last_from_stdin):
        parser.error("--scan and --pipe cannot be combined with a command")
    if options.rdb and options.words:
        parser.error("--rdb cannot be combined with a command")
    if options.show is as_json:
        options.protocol = options.protocol or "3"
    return options


def _has_command(parser: argparse.ArgumentParser, arguments: list[str]) -> bool:
    # The options of ``--cluster`` may precede it, and their values are not commands.
    own = itertools.takewhile(lambda word: not word.startswith("--cluster-"), arguments)
    return bool(_parse(parser, list(own)).words)


def main(arguments: list[str], program: str = "pyredis cli") -> int:
    """Run ``pyredis cli``, and return the exit status."""
    parser = _parser(program)
    # After a command's name, "--cluster" is an argument of that command.
    if "--cluster" in arguments and not _has_command(
        parser, arguments[: arguments.index("--cluster")]
    ):
        from pyredis.tools.redis_cli import cluster_manager

        return cluster_manager.main(arguments, program)
    options = _parse(parser, arguments)
    if options.words and options.words[0].upper() == "HELP" and not options.eval:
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
    return _run(Session(target, options, own_hosts(group) if group else None), options)


def _run(session: Session, options: argparse.Namespace) -> int:
    """Run the commands from the source that the options select, and return the exit status."""
    if options.pipe:
        return bulk.pipe(session, sys.stdin.buffer)
    if options.scan:
        pattern = os.fsencode("*" if options.pattern is None else options.pattern)
        count = 1000 if options.count is None else options.count
        bulk.scan(session.connect(), pattern, count, pretty if options.show is pretty else raw)
        return 0
    if options.rdb:
        bulk.save_snapshot(session.connect(), options.rdb)
        return 0
    words = [os.fsencode(word) for word in options.words]
    if options.last_from_stdin:
        words.append(sys.stdin.buffer.read())
    if options.eval:
        words = _eval_command(options.eval, words)
    if words:
        return _repeat(session, words, options)
    if sys.stdin.isatty():
        from pyredis.tools.redis_cli.prompt import interact

        return interact(session)
    for line in _input_lines():
        if is_quit(line):
            break
        session.run_line(line)
    return 0


def _input_lines() -> Iterator[bytes]:
    """Yield each line of standard input as soon as it arrives. Raises ToolError."""
    try:
        with open_text(sys.stdin.buffer) as text:
            while line := text.readline(SIZE_MAX):
                if len(line) == SIZE_MAX:
                    raise ToolError(f"A line of the input is longer than {SIZE_MAX // 10**6} MB")
                yield from split_lines(as_bytes(line))
    except OSError as error:
        raise ToolError(f"Cannot read the input: {reason(error)}") from error


def _eval_command(path: str, words: list[bytes]) -> list[bytes]:
    """Return EVAL for a script's file. A comma divides ``words`` into keys and arguments."""
    try:
        script = read_utf8(path)
    except OSError as error:
        raise ToolError(f"Cannot open file {path}: {reason(error)}") from error
    key_count = words.index(b",") if b"," in words else len(words)
    return [b"EVAL", script, b"%d" % key_count, *words[:key_count], *words[key_count + 1 :]]


def _repeat(session: Session, words: list[bytes], options: argparse.Namespace) -> int:
    """Send a command as often as ``-r`` says, and return the exit status."""
    rounds = itertools.count() if options.repeats < 0 else range(options.repeats)
    for number in rounds:
        if number:
            time.sleep(options.interval_s)
        reply = session.run(words)
        if options.errors_fail and isinstance(reply, Failure):
            return 1
    return 0
