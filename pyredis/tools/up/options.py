"""The options that describe a group: its size, its times, and directives for its servers."""

import argparse
import contextlib
import difflib
import os
import re
import shlex
import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, Literal, NamedTuple, NoReturn

from pyredis.config.config import Config
from pyredis.config.kinds import ConfigError
from pyredis.config.table import BY_NAME
from pyredis.lab.scenario.tokenizer import parse_time
from pyredis.lab.world.world import US_PER_MS
from pyredis.local import GROUP_NAME
from pyredis.protocol.nodes import BUS_PORT_OFFSET
from pyredis.tools import console
from pyredis.tools.console import ToolError
from pyredis.tools.up.directives import Directive, resolved
from pyredis.tools.up.layout import (
    CLUSTER_PORT,
    DEFAULT_PORT,
    LOCALHOST,
    PORT_MAX,
    Layout,
    Site,
    clustered,
    find_site,
    monitored,
    raft,
    single,
)

KindWord = Literal["", "sentinel", "cluster", "raft"]
"""The word after ``pyredis up``. A standalone node has none."""

_NUMBER: Final = re.compile("[0-9]{1,10}")
_HOST: Final = re.compile("[A-Za-z0-9][A-Za-z0-9.-]{0,252}")  # what a cluster can announce
_GROUP_NAME: Final = re.compile(r"\w[\w.-]{0,99}", re.ASCII)
_OWN_DIRECTIVES: Final = re.compile(
    "daemonize|logfile|replicaof|tls-.*|(replica|cluster)-announce-.*"
    "|cluster-(enabled|port|config-file)|raft-nodes"
)
"""The directives that a group's addresses, roles and files depend on."""
_PRODUCTION_DIRECTIVES: Final = (
    "aclfile",
    "requirepass",
    "masterauth",
    "masteruser",
    "metrics-port",
    "metrics-bind",
)
_STOCK_LINE: Final = re.compile(
    r"daemonize yes|dir (\./|/var/lib/redis/?|.*/var/db/redis/?)"
    r"|pidfile .*/run/redis.*|logfile /var/log/redis/.*"
)
"""Lines of the redis.conf of Redis, Debian and conda-forge that nobody has chosen.

They name the places of an installed service. Each node gets its own places instead.
"""
_NODES_MAX: Final = 150  # Each is a process of about 40 MB.
_UNCHECKED_DIRECTIVES: Final = ("user", "rename-command", "loadmodule")
_SHAPE_OPTIONS: Final = ("port", "replicas", "sentinels", "shards", "members")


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
        value = None
        if self.is_time:
            with contextlib.suppress(ValueError):
                value = parse_time(text) // US_PER_MS
        elif _NUMBER.fullmatch(text):
            value = int(text)
        if value is not None and self.low <= value <= self.high:
            return value
        number = f"a number from {self.low} to {self.high}"
        expected = "a time such as 2s or 500ms" if self.is_time else number
        raise argparse.ArgumentTypeError(f"{text!r} is not {expected}")


def _time(default_ms: int | None, text: str) -> Option:
    return Option(default_ms, 1, 10**9, text, is_time=True)


PORT: Final = Option(DEFAULT_PORT, 1, PORT_MAX, "the port of the nodes")
LOAD: Final = Option(20, 1, 999, "start clients that write RATE times a second")
KINDS: Final[dict[KindWord, dict[str, Option]]] = {
    "": {"port": PORT},
    "sentinel": {
        "port": PORT,
        "replicas": Option(2, 0, 50, "number of replicas"),
        "sentinels": Option(3, 1, 50, "number of Sentinels"),
        "quorum": Option(None, 1, 50, "Sentinels needed for ODOWN (default: a majority)"),
        "down-after": _time(2000, "time without a reply until SDOWN"),
        "failover-timeout": _time(None, "time for a failover (default: 3s)"),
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
"""The numeric options of each kind of group."""
_KINDS_BY_OPTION: Final = {name: kind for kind in reversed(KINDS) for name in KINDS[kind]} | {
    "production": "sentinel, cluster or raft",
    "scrape": "sentinel, cluster or raft",
    "name": "sentinel or raft",
    "rules": "raft",
}


class Arguments(console.Arguments):
    """An argument parser that reports a usage error in one line, as a ToolError."""

    def error(self, message: str) -> NoReturn:
        """Raise ToolError instead of printing the usage and exiting."""
        raise ToolError(f"{self.prog}: {message}")


class Description(NamedTuple):
    """Everything that determines the nodes of a group and their files."""

    kind: KindWord
    numbers: Mapping[str, int]  # by option; without those that have no value
    directives: Sequence[Directive]
    server: str  # the program of the data servers; "" for pyredis
    is_production: bool = False
    site: Site | None = None  # with ``--host``
    name: str = GROUP_NAME  # under which clients ask for the primary

    def layout(self) -> Layout:
        """Return the group's layout. Raises ToolError."""
        layout = self._default_layout()
        if self.kind == "raft":
            _check_member(layout.nodes[0].directives, self.directives)
        if self.server:
            if (path := shutil.which(self.server)) is None:
                raise ToolError(f"Program not found: {self.server}")
            layout = layout.served_by((os.path.abspath(path),))
        lines = [directive.line for directive in self.directives]
        return layout.configured(lines, password=self.value_of("requirepass") or "")

    def _default_layout(self) -> Layout:
        """Return the layout that the numbers alone describe."""
        numbers = self.numbers
        port = numbers["port"]
        if not self.kind:
            return single(port, self.site)
        if self.kind == "cluster":
            timeout_ms = numbers["node-timeout"]
            return clustered(port, numbers["shards"], numbers["replicas"], timeout_ms, self.site)
        if self.kind == "raft":
            return raft(port, numbers["members"], numbers["election-timeout"], self.site, self.name)
        sentinels = numbers["sentinels"]
        quorum = numbers.get("quorum", sentinels // 2 + 1)
        if quorum > sentinels:
            raise ToolError(f"A quorum of {quorum} needs --sentinels {quorum} or more")
        return monitored(
            port,
            replicas=numbers["replicas"],
            sentinels=sentinels,
            quorum=quorum,
            down_after_ms=numbers["down-after"],
            timeout_ms=numbers.get("failover-timeout", 0),
            parallel_syncs=numbers.get("parallel-syncs", 0),
            site=self.site,
            name=self.name,
        )

    def on_port(self, port: int) -> Description:
        """Return a copy with another value of ``--port``."""
        return self._replace(numbers={**self.numbers, "port": port})

    def value_of(self, name: str) -> str | None:
        """Return the first value of the last directive with this name, if there is one."""
        values = [each.values[0] for each in self.directives if each.name == name]
        return values[-1] if values else None

    @property
    def has_login(self) -> bool:
        """Whether clients need a password."""
        return self.is_production or bool(self.value_of("requirepass"))

    @property
    def shape(self) -> str:
        """The arguments that the nodes' files depend on: addresses, TLS, the Sentinels' name."""
        words: list[str] = [self.kind]
        words += (
            f"--{name} {self.numbers[name]}" for name in _SHAPE_OPTIONS if name in self.numbers
        )
        if self.site is not None:
            words.append(f"--host {self.site.host}")
        if self.kind == "sentinel" and self.name != GROUP_NAME:
            words.append(f"--name {self.name}")
        if self.is_production:
            words.append("--production")
        return " ".join(words)


def parse(
    program: str, kind: KindWord, words: Sequence[str], epilog: str
) -> tuple[Description, argparse.Namespace]:
    """Parse the arguments that start a group. Raises ToolError.

    The words after ``--`` become the option ``command``. The option ``port`` is None unless given.
    """
    parser = _make_parser(program, kind, epilog)
    if "--" in words:
        separator = words.index("--")
        command = words[separator + 1 :]
        if not command:
            parser.error(f"a command must follow --, as in: {program} -- pytest")
        parser.set_defaults(command=command)
        words = words[:separator]
    own, given = _split(parser, _without_set(words))
    options, rest = parser.parse_known_args(own)
    if rest:
        parser.error(f"unrecognized argument: {rest[0]}")
    directives = []
    bind: list[str] = []
    for directive in resolved(given):
        if directive.place and _STOCK_LINE.fullmatch(" ".join([directive.name, *directive.values])):
            continue
        if directive.name == "port":
            options.port = _included_port(parser, kind, directive, options.port)
        elif directive.name == "bind":
            bind = _bind_values(parser, directive, options.host)
        elif not _is_implied(directive, options.keep):
            _check_conflict(parser, kind, directive, options)
            _check_directive(parser, kind, directive, is_pyredis=not options.server)
            directives.append(directive)
    values = {name: getattr(options, name.replace("-", "_")) for name in KINDS[kind]}
    default_port = CLUSTER_PORT if kind == "cluster" and options.host else DEFAULT_PORT
    values["port"] = options.port or default_port
    numbers = {name: value for name, value in values.items() if value is not None}
    group = Description(kind, numbers, directives, options.server, is_production=options.production)
    site = find_site(options.host, bind) if options.host else None
    group = group._replace(site=site, name=_group_name(parser, group, options.name))
    _check_combination(parser, group, options)
    _check_protection(parser, group)
    return group, options


def _make_parser(program: str, kind: KindWord, epilog: str) -> Arguments:
    parser = Arguments(
        prog=program,
        usage="%(prog)s [OPTION ...] [--DIRECTIVE VALUE ...] [-- COMMAND ...]",
        allow_abbrev=False,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog=epilog,
    )
    for name, option in KINDS[kind].items():
        default = "" if option.default is None else f" ({option.show(option.default)})"
        parser.add_argument(
            f"--{name}",
            metavar="TIME" if option.is_time else "N",
            type=option.parse,
            default=option.default,
            help=option.help + default,
        )
    _add_address_options(parser, kind)
    parser.add_argument(
        "--load",
        metavar="RATE",
        nargs="?",
        type=LOAD.parse,
        const=LOAD.default,
        help=f"{LOAD.help} ({LOAD.default})",
    )
    if kind:
        parser.add_argument(
            "--production",
            action="store_true",
            help="add TLS, users, maxmemory and metrics; run Prometheus and HAProxy if installed",
        )
        parser.add_argument(
            "--scrape",
            metavar="HOST:PORT",
            action="append",
            type=_address,
            help="with --production: let Prometheus also scrape an application",
        )
    if kind == "raft":
        parser.add_argument(
            "--rules",
            metavar="FILE",
            type=_rules,
            help="run the class Raft of this Python file in place of pyredis/raft/rules.py",
        )
    parser.set_defaults(production=False, scrape=[], rules=None, port=None, command=(), name=None)
    parser.add_argument("--web", action="store_true", help="also show the group in a browser")
    parser.add_argument("-d", "--detach", action="store_true", help="run in the background")
    parser.add_argument(
        "--server", metavar="PROGRAM", default="", help="run another server, such as redis-server"
    )
    parser.add_argument(
        "--keep", metavar="DIR", type=_folder, help="keep the data in DIR, and continue from it"
    )
    parser.add_argument(
        "--home", help=argparse.SUPPRESS
    )  # the control directory of a background process
    return parser


def _add_address_options(parser: Arguments, kind: KindWord) -> None:
    first_port = f"{CLUSTER_PORT} or --port" if kind == "cluster" else "--port"
    parser.add_argument(
        "--host",
        type=_host,
        help="the IP address or name by which clients reach all nodes, on consecutive ports from "
        f"{first_port}; the nodes listen there, unless --bind ADDRESS names another address",
    )
    if kind in ("sentinel", "raft"):
        parser.add_argument(
            "--name",
            type=_name,
            help=f"the name under which clients ask for the primary ({GROUP_NAME})",
        )


def _check_protection(parser: Arguments, group: Description) -> None:
    """Refuse a group that strangers could use, unless the user has asked for that."""
    is_open_on_purpose = (group.value_of("protected-mode") or "").lower() == "no"
    if group.site and group.site.is_exposed and not group.has_login and not is_open_on_purpose:
        protections = "--requirepass PASSWORD" + (" or --production" if group.kind else "")
        parser.error(
            f"whoever reaches {' or '.join(group.site.listening_ips)} could read and change all "
            f"data. Add {protections}; or, on a network that you trust, --protected-mode no"
        )


def _group_name(parser: Arguments, group: Description, given: str | None) -> str:
    """Return the name of the group, which the members of a Raft group also take as a directive."""
    configured = group.value_of("raft-group-name") if group.kind == "raft" else None
    if given and configured and given != configured:
        parser.error(f"--name is {given}, but raft-group-name is {configured}; remove one")
    return given or configured or GROUP_NAME


def _check_combination(parser: Arguments, group: Description, options: argparse.Namespace) -> None:
    """Refuse options that are valid alone, but not together."""
    if group.kind == "cluster" and options.shards * (1 + options.replicas) > _NODES_MAX:
        parser.error(f"a cluster may have {_NODES_MAX} nodes; use fewer --shards or --replicas")
    if group.kind == "raft" and options.server:
        parser.error("no other program can be a member of a Raft group; remove --server")
    if options.production and options.server:
        parser.error("--production needs the metrics of pyredis, so it excludes --server")
    if options.command and options.detach:
        parser.error("a group with a command ends with that command; remove --detach")
    if group.kind and options.command and options.keep and options.port is None:
        parser.error("--keep with a command needs --port, since the kept files contain the port")
    if options.scrape and not options.production:
        parser.error("--scrape needs --production")


def _folder(text: str) -> Path:
    if not text:  # An unset variable of the shell must not select the working directory.
        raise argparse.ArgumentTypeError("the name is empty")
    return Path(os.path.realpath(text))


def _host(text: str) -> str:
    if not _HOST.fullmatch(text):
        raise argparse.ArgumentTypeError(
            f"{text!r} is neither an IPv4 address nor a name of letters, digits, dots and hyphens"
            + ("; the port goes into --port" if text.count(":") == 1 else "")
        )
    return text.lower()


def _name(text: str) -> str:
    if not _GROUP_NAME.fullmatch(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a word of letters, digits and _.-")
    return text


def _address(text: str) -> str:
    if not re.fullmatch(r"[^/\s]+:\d{1,5}", text):
        raise argparse.ArgumentTypeError(f"{text!r} is not HOST:PORT")
    return text


def _rules(text: str) -> str:
    """Return the absolute path of a file with Raft's rules, after a trial of loading it."""
    from pyredis.testbed.probes.raft_rules import load_rules

    try:
        load_rules(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    return os.path.abspath(text)


def _check_member(lines: Sequence[str], directives: Sequence[Directive]) -> None:
    """Raise ToolError if a member of a Raft group would refuse these settings."""
    config = Config()
    defaults = [Directive(name, values) for name, *values in map(shlex.split, lines)]
    for name, values, _ in (*defaults, *directives):
        if name in BY_NAME:
            try:
                config.load(name, values)
                config.check_mode()
            except ConfigError as error:
                raise ToolError(f"The members would refuse {name}: {error}") from error


def _without_set(words: Sequence[str]) -> Iterator[str]:
    """Translate the lab's ``--set NAME=VALUE`` to ``--NAME=VALUE``."""
    rest = iter(words)
    for word in rest:
        if word == "--set" and (assignment := next(rest, None)) is not None:
            yield f"--{assignment}"
        else:
            yield word


def _split(parser: Arguments, words: Iterable[str]) -> tuple[list[str], list[Directive]]:
    """Return the words of the parser's options, and all others as directives.

    A value may begin with hyphens, as a password or an ACL rule does, unless it names an option.
    """
    own: list[str] = []
    directives: list[Directive] = []
    values = own  # where the next value belongs
    for word in words:
        name, *value = word.removeprefix("--").split("=", 1)
        is_awaited = values is not own and not values and name.lower() not in BY_NAME
        if parser.option_named(word):
            values = own
        elif word.startswith("--") and not is_awaited:
            values = value
            directives.append(Directive(name.lower(), values))
            continue
        values.append(word)
    return own, directives


def _included_port(
    parser: Arguments, kind: KindWord, directive: Directive, given: int | None
) -> int:
    """Return the port of an included file, which counts as ``--port``."""
    try:
        port = KINDS[kind]["port"].parse(" ".join(directive.values))
    except argparse.ArgumentTypeError as error:
        parser.error(f"{directive.label}: {error}")
    if given and port == DEFAULT_PORT:  # Redis' own redis.conf has this line.
        return given
    if given not in (None, port):
        parser.error(
            f"{directive.label} is {port}, but the port is also set to {given}; remove one"
        )
    return port


def _bind_values(parser: Arguments, directive: Directive, host: str | None) -> list[str]:
    """Return the addresses of ``bind``. Without ``--host``, it may only name those of localhost."""
    addresses = [address for value in directive.values for address in value.split()]
    if not addresses:
        parser.error(f"{directive.label} needs a value")
    if not host and not all(each.removeprefix("-") in LOCALHOST for each in addresses):
        parser.error(
            f"{directive.label} needs --host, the IP address or name by which clients reach the "
            "nodes. For ports that a container publishes, that is --host 127.0.0.1"
        )
    return addresses


def _is_implied(directive: Directive, keep: Path | None) -> bool:
    """Return whether a directive asks for what happens anyway, as those of a usual file do."""
    match [directive.name, *directive.values]:
        case ["daemonize", "no"] | ["logfile", ""]:
            return True
        case ["dir", path]:
            return Path(os.path.realpath(path)) == keep
        case _:
            return False


def _check_conflict(
    parser: Arguments, kind: KindWord, directive: Directive, options: argparse.Namespace
) -> None:
    """Refuse a directive that contradicts what ``pyredis up`` sets itself."""
    name = BY_NAME[directive.name].name if directive.name in BY_NAME else directive.name
    refusal = f"{directive.label} cannot be set here"
    if name == "dir":
        parser.error(f"{refusal}; remove it, and name the data's directory with --keep")
    if _OWN_DIRECTIVES.fullmatch(name):
        parser.error(f"{refusal}; remove it, or run pyredis-server instead")
    if kind and name in ("unixsocket", "pidfile"):
        parser.error(f"{refusal}, since all servers would share that path; remove it")
    if kind and options.host and name == "metrics-port":
        parser.error(f"{refusal}, since all servers would share that port; use --production")
    if options.production and name in _PRODUCTION_DIRECTIVES:
        parser.error(f"{refusal}, since --production sets it")


def _check_directive(
    parser: Arguments, kind: KindWord, directive: Directive, *, is_pyredis: bool
) -> None:
    """Refuse a directive that cannot work. Those of other servers are not known here."""
    name, values, _ = directive
    if name in _KINDS_BY_OPTION:
        parser.error(f"--{name} is an option of: pyredis up {_KINDS_BY_OPTION[name]}")
    if is_pyredis and name not in BY_NAME and name not in _UNCHECKED_DIRECTIVES:
        known = [*KINDS[kind], "host", "name", *BY_NAME]
        similar = difflib.get_close_matches(name, known, n=1, cutoff=0.8)
        hint = f"; did you mean --{similar[0]}?" if similar else ""
        parser.error(f"{directive.label} is neither an option nor a directive{hint}")
    if not values:
        parser.error(f"{directive.label} needs a value")
    if is_pyredis and name in BY_NAME:
        try:
            Config().load(name, values)
        except ConfigError as error:
            parser.error(f"{directive.label}: {error}")
