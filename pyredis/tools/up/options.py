"""The options that describe a group: its size, its times, and directives for its servers."""

from __future__ import annotations

import argparse
import difflib
import os
import re
import shlex
import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, NoReturn

from pyredis.config.config import Config
from pyredis.config.kinds import ConfigError, quoted
from pyredis.config.table import BY_NAME
from pyredis.lab.scenario.tokenizer import parse_time
from pyredis.protocol.nodes import BUS_PORT_OFFSET
from pyredis.tools.console import ToolError
from pyredis.tools.up.layout import PORT_MAX, Layout, clustered, monitored, raft, single

_NUMBER: Final = re.compile("[0-9]{1,10}")
_OWN_DIRECTIVES: Final = re.compile(
    "bind|dir|daemonize|logfile|replicaof|tls-.*|(replica|cluster)-announce-.*"
    "|cluster-(enabled|port|config-file)|raft-nodes"
)
"""The directives that a group's addresses, roles and files depend on."""
_PRODUCTION_DIRECTIVES: Final = (
    "requirepass",
    "masterauth",
    "masteruser",
    "metrics-port",
    "metrics-bind",
)
_UNCHECKED_DIRECTIVES: Final = ("user", "rename-command", "loadmodule", "include")


class Option(NamedTuple):
    """A numeric command-line option: its default, its range and its help text."""

    default: int | None
    low: int
    high: int
    help: str
    is_time: bool = False  # it is written with a unit, and its value is in milliseconds

    def show(self, value: int) -> str:
        """Format a value as it is written on the command line."""
        if not self.is_time:
            return str(value)
        return f"{value}ms" if value % 1000 else f"{value // 1000}s"

    def parse(self, text: str) -> int:
        """Return the value of an argument. Raises ArgumentTypeError."""
        try:
            value = parse_time(text) // 1000 if self.is_time else int(_NUMBER.findall(text)[0])
        except (ValueError, IndexError):
            value = -1
        if self.low <= value <= self.high and (self.is_time or _NUMBER.fullmatch(text)):
            return value
        number = f"a number from {self.low} to {self.high}"
        expected = "a time such as 2s or 500ms" if self.is_time else number
        raise argparse.ArgumentTypeError(f"{text!r} is not {expected}")


def _time(default_ms: int | None, text: str) -> Option:
    return Option(default_ms, 1, 10**9, text, is_time=True)


PORT: Final = Option(6379, 1, PORT_MAX, "the port of the nodes")
LOAD: Final = Option(20, 1, 999, "start clients that write RATE times a second")
KINDS: Final[dict[str, dict[str, Option]]] = {
    "": {"port": PORT},
    "sentinel": {
        "port": PORT,
        "replicas": Option(2, 0, 50, "number of replicas"),
        "sentinels": Option(3, 1, 50, "number of Sentinels"),
        "quorum": Option(None, 1, 50, "Sentinels needed for ODOWN (default: a majority)"),
        "down-after": _time(2000, "time without a reply until SDOWN"),
        "failover-timeout": _time(None, "time for a failover (default: 10s, or 5 x down-after)"),
        "parallel-syncs": Option(None, 1, 50, "replicas that are redirected at once (default: 1)"),
    },
    "cluster": {
        "port": PORT._replace(high=PORT_MAX - BUS_PORT_OFFSET),
        "shards": Option(3, 1, 50, "number of primaries"),
        "replicas": Option(1, 0, 4, "replicas per primary"),
        "node-timeout": _time(2000, "time without a reply until PFAIL"),
    },
    "raft": {
        "port": PORT,
        "members": Option(3, 1, 7, "number of members: 1, 3, 5 or 7"),
        "election-timeout": _time(1000, "least time without a leader until an election"),
    },
}


class Arguments(argparse.ArgumentParser):
    """An argument parser that reports a usage error in one line, as a ToolError."""

    def error(self, message: str) -> NoReturn:
        """Raise ToolError instead of printing the usage and exiting."""
        raise ToolError(f"{self.prog}: {message}")


class Description(NamedTuple):
    """Everything that determines the nodes of a group and their files."""

    kind: str  # a key of ``KINDS``
    numbers: Mapping[str, int]
    directives: tuple[tuple[str, ...], ...]  # each is a name with its arguments
    server: str  # the program of the data servers; "" for pyredis
    is_production: bool = False

    def layout(self) -> Layout:
        """Return the group's layout. Raises ToolError."""
        numbers = self.numbers
        lines = [" ".join([name, *map(quoted, words)]) for name, *words in self.directives]
        password = {name: words[0] for name, *words in self.directives}.get("requirepass", "")
        if not self.kind:
            layout = single(numbers["port"])
        elif self.kind == "cluster":
            layout = clustered(*numbers.values())
        elif self.kind == "raft":
            layout = raft(*numbers.values())
            _check_member(layout.nodes[0].directives, self.directives)
        else:
            count = numbers["sentinels"]
            quorum = numbers.get("quorum", count // 2 + 1)
            if quorum > count:
                raise ToolError(f"A quorum of {quorum} needs --sentinels {quorum} or more")
            rest = [
                numbers.get(name, 0)
                for name in ("down-after", "failover-timeout", "parallel-syncs")
            ]
            layout = monitored(numbers["port"], numbers["replicas"], count, quorum, *rest)
        if self.server:
            if (path := shutil.which(self.server)) is None:
                raise ToolError(f"Program not found: {self.server}")
            layout = layout.served_by((os.path.abspath(path),))
        return layout.configured(lines, password)

    def command_line(self, program: str) -> str:
        """Return the command that starts this group, without the options that have defaults."""
        words = ["--server", self.server] if self.server else []
        words += ["--production"] * self.is_production
        for name, value in self.numbers.items():
            if value != (option := KINDS[self.kind][name]).default:
                words += f"--{name}", option.show(value)
        for name, *arguments in self.directives:
            words += f"--{name}", *arguments
        return f"{program} {shlex.join(words)}".rstrip()


def parse(
    program: str, kind: str, words: Sequence[str], epilog: str
) -> tuple[Description, argparse.Namespace]:
    """Parse the arguments that start a group. Raises ToolError."""
    parser = Arguments(
        prog=program,
        usage="%(prog)s [OPTION ...] [--DIRECTIVE VALUE ...]",
        allow_abbrev=False,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog=epilog,
    )
    add: Callable[..., object] = parser.add_argument
    for name, option in KINDS[kind].items():
        aliases = ["--primary-port"] if (kind, name) == ("sentinel", "port") else []
        default = "" if option.default is None else f" ({option.show(option.default)})"
        add(
            f"--{name}",
            *aliases,
            metavar="TIME" if option.is_time else "N",
            type=option.parse,
            default=option.default,
            help=option.help + default,
        )
    text = f"{LOAD.help} ({LOAD.default})"
    add("--load", metavar="RATE", nargs="?", type=LOAD.parse, const=LOAD.default, help=text)
    if kind:
        text = "add TLS, users, maxmemory and metrics; run Prometheus and HAProxy if installed"
        add("--production", action="store_true", help=text)
        text = "with --production: let Prometheus also scrape an application"
        add("--scrape", metavar="HOST:PORT", action="append", type=_address, help=text)
    if kind == "raft":
        text = "run the class Raft of this Python file in place of pyredis/raft/rules.py"
        add("--rules", metavar="FILE", type=_rules, help=text)
    parser.set_defaults(production=False, scrape=[], rules=None)
    add("--web", action="store_true", help="also show the group in a browser")
    add("-d", "--detach", action="store_true", help="run in the background")
    add("--server", metavar="PROGRAM", default="", help="run another server, such as redis-server")
    add("--keep", metavar="DIR", help="keep all files in DIR, and reuse them next time")
    add("--home", help=argparse.SUPPRESS)  # the control directory of a background process
    options, rest = parser.parse_known_args([*_without_set(words)])
    values = {name: getattr(options, name.replace("-", "_")) for name in KINDS[kind]}
    numbers = {name: value for name, value in values.items() if value is not None}
    directives = _directives(parser, rest)
    for name, *arguments in directives:
        _check_directive(parser, kind, name, arguments, is_pyredis=not options.server)
        if options.production and name in _PRODUCTION_DIRECTIVES:
            parser.error(f"--{name} cannot be set here, since --production sets it")
    last = {name: arguments[0].lower() for name, *arguments in directives if arguments}
    if options.keep and last.get("appendonly") == "no" and "save" not in last:
        parser.error(
            "--keep with --appendonly no needs --save, as in --save 60 1, to keep any data"
        )
    if kind == "raft" and options.server:
        parser.error("no other program can be a member of a Raft group; remove --server")
    if options.production and options.server:
        parser.error("--production needs the metrics of pyredis, so it excludes --server")
    if options.scrape and not options.production:
        parser.error("--scrape needs --production")
    return Description(kind, numbers, directives, options.server, options.production), options


def _address(text: str) -> str:
    if not re.fullmatch(r"[^/\s]+:\d{1,5}", text):
        raise argparse.ArgumentTypeError(f"{text!r} is not HOST:PORT")
    return text


def _rules(text: str) -> str:
    """Return the absolute path of a file with Raft's rules, after a trial of loading it."""
    from pyredis.testbed.probe import load_rules

    try:
        load_rules(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    return os.path.abspath(text)


def _check_member(lines: Sequence[str], directives: Sequence[Sequence[str]]) -> None:
    """Raise ToolError if a member of a Raft group would refuse these settings."""
    config, name = Config(), ""
    try:
        for name, *words in (*map(shlex.split, lines), *directives):
            if name in BY_NAME:
                config.load(name, words)
                config.check_mode()
    except ConfigError as error:
        raise ToolError(f"The members would refuse {name}: {error}") from error


def _without_set(words: Sequence[str]) -> Iterator[str]:
    """Translate the lab's ``--set NAME=VALUE`` to ``--NAME=VALUE``."""
    rest = iter(words)
    return (f"--{next(rest, 'set')}" if word == "--set" else word for word in rest)


def _directives(parser: Arguments, words: Sequence[str]) -> tuple[tuple[str, ...], ...]:
    found: list[list[str]] = []
    for word in words:
        if word.startswith("--"):
            name, *value = word[2:].split("=", 1)
            found.append([name.lower(), *value])
        elif found:
            found[-1].append(word)
        else:
            parser.error(f"unrecognized argument: {word}")
    return tuple(map(tuple, found))


def _check_directive(
    parser: Arguments, kind: str, name: str, words: list[str], is_pyredis: bool
) -> None:
    if _OWN_DIRECTIVES.fullmatch(BY_NAME[name].name if name in BY_NAME else name):
        parser.error(f"--{name} cannot be set here; start servers with your own files instead")
    if name in ("production", "scrape"):
        parser.error(f"--{name} is an option of: pyredis up sentinel, cluster or raft")
    if name == "rules":
        parser.error("--rules is an option of: pyredis up raft")
    if owner := next((each for each in KINDS if name in KINDS[each]), None):
        parser.error(f"--{name} is an option of: pyredis up {owner}")
    if is_pyredis and name not in BY_NAME and name not in _UNCHECKED_DIRECTIVES:
        similar = difflib.get_close_matches(name, [*KINDS[kind], *BY_NAME], 1, 0.8)
        hint = f"; did you mean --{similar[0]}?" if similar else ""
        parser.error(f"--{name} is neither an option nor a directive{hint}")
    if not words:
        parser.error(f"--{name} needs a value")
    if is_pyredis and name in BY_NAME:
        try:
            Config().load(name, words)
        except ConfigError as error:
            parser.error(f"--{name}: {error}")
