"""Reading and writing the ``sentinel`` lines of the configuration file.

The file holds both the operator's settings and the state that must survive a restart: epochs, the
epoch of the last vote, and the known replicas and Sentinels. ``DIRECTIVES`` lists every kind of
line. Whatever their order in the file, lines are applied in three phases: global settings,
``monitor`` lines, then per-group settings. Redis: ``sentinelHandleConfiguration``.

``write`` uses Redis' order and format, so each program can read the other's file. Words are quoted
only where necessary, as older versions of Redis read quotes but write none.

Every file that is written can be read again. Without ``resolve-hostnames`` it holds IP addresses
only, even for servers that have announced a name (``identity.is_usable``).
"""

import re
from collections.abc import Callable, Iterable
from decimal import Decimal
from enum import IntEnum
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.config.config import ConfigError, LineError, SentinelLine
from pyredis.config.kinds import quoted
from pyredis.protocol.specs import left_out
from pyredis.sentinel.model.instances import Instance, node_name
from pyredis.sentinel.model.names import canonical_ip, is_ip
from pyredis.sentinel.model.settings import PORT_MAX, GroupSettings, Periods
from pyredis.sentinel.rules import epochs

if TYPE_CHECKING:
    from pyredis.sentinel.machine import Sentinel
    from pyredis.sentinel.model.group import Group

_PLAIN: Final = re.compile(r"[!$-&(-\[\]-~]+")  # no blank, quote, backslash or "#"
_INTEGER: Final = re.compile(r"\s*[+-]?[0-9]{1,20}")
_FLOAT: Final = re.compile(r"[0-9]{1,9}(\.[0-9]{1,9})?[eE]\+?0?[0-9]")
_UNKNOWN: Final = "Unrecognized sentinel configuration statement."


class _Context(NamedTuple):
    """The context passed to each directive's reader."""

    now_ms: int
    sentinel: Sentinel

    def group(self, name: str) -> Group:
        """Return the group with that name, or raise ConfigError."""
        if name not in self.sentinel.groups:
            raise ConfigError("No such master with specified name.")
        return self.sentinel.groups[name]


_Parser = Callable[[_Context, str], object]


# Value parsers. They raise ConfigError for an invalid value.


def _number(context: _Context, text: str) -> int:
    """Read an integer as leniently as Redis, whose files are often made by templates.

    The leading digits count (``5000ms``, ``60000.0``), and no digits mean 0.
    """
    if _FLOAT.fullmatch(text):
        # Redis reads 1.8e+06, which is how Helm prints 1800000, as 1.
        return int(Decimal(text))
    digits = _INTEGER.match(text)
    number = int(digits[0]) if digits else 0
    if text and not _INTEGER.fullmatch(text):
        context.sentinel.shared.log("warning", f"'{text}' in the configuration is read as {number}")
    return number


def _period(context: _Context, text: str) -> int:
    """Read a time of at least one millisecond."""
    period_ms = _number(context, text)
    if period_ms <= 0:
        if not _INTEGER.match(text):
            raise ConfigError(f"'{text}' is not a number.")
        raise ConfigError("negative or zero time parameter.")
    return period_ms


def _non_negative(context: _Context, text: str) -> int:
    if (number := _number(context, text)) < 0:
        raise ConfigError("negative time parameter.")
    return number


def _text(context: _Context, text: str) -> str:
    return text


def _script(title: str) -> _Parser:
    def parse(context: _Context, path: str) -> str:
        if not context.sentinel.shared.environment.can_run(path):
            raise ConfigError(f"{title} script seems non existing or non executable.")
        return path

    return parse


def _port(context: _Context, text: str) -> int:
    port = _number(context, text)
    if not 0 <= port <= PORT_MAX:
        raise ConfigError("Invalid port number.")
    return port


def _host(context: _Context, text: str) -> str:
    if not is_ip(text) and not context.sentinel.settings.resolve_hostnames:
        raise ConfigError("Can't resolve instance hostname.")
    return canonical_ip(text) or text


# Global settings


def _global(attribute: str, parse: _Parser = _text) -> Callable[[_Context, str], None]:
    """Return the reader of a line that sets an attribute of ``Settings``."""
    return lambda context, text: setattr(context.sentinel.settings, attribute, parse(context, text))


def _switch(attribute: str, noun: str = "option") -> Callable[[_Context, str], None]:
    """Return the reader of a global setting that is yes or no."""

    def parse(context: _Context, text: str) -> bool:
        if text.lower() not in ("yes", "no"):
            option = attribute.replace("_", "-")
            raise ConfigError(f"Please specify yes or no for the {option} {noun}.")
        return text.lower() == "yes"

    return _global(attribute, parse)


def _tls_verify_hostnames(context: _Context, text: str) -> None:
    if text.lower() != "no":
        raise ConfigError(left_out.PEER_NAMES.refusal)


def _my_id(context: _Context, text: str) -> None:
    if len(text) != 40 or not _PLAIN.fullmatch(text):
        raise ConfigError("Malformed Sentinel id in myid option.")
    context.sentinel.settings.my_id = text


def _current_epoch(context: _Context, text: str) -> None:
    epochs.adopt(context.sentinel.shared, _number(context, text))


# Groups


def _monitor(context: _Context, name: str, host: str, port: str, quorum: str) -> None:
    if _number(context, quorum) <= 0:
        raise ConfigError("Quorum must be 1 or greater.")
    if name in context.sentinel.groups:
        raise ConfigError("Duplicate master name.")
    context.sentinel.add_group(
        context.now_ms, name, _host(context, host), _port(context, port), _number(context, quorum)
    )


# Per-group settings and state


def _option(attribute: str, parse: _Parser = _text) -> Callable[[_Context, str, str], None]:
    """Return the reader of a line that sets an attribute of ``GroupSettings``."""

    def read(context: _Context, name: str, text: str) -> None:
        setattr(context.group(name).settings, attribute, parse(context, text))

    return read


def _config_epoch(context: _Context, name: str, text: str) -> None:
    epochs.set_config_epoch(context.group(name), _number(context, text))


def _leader_epoch(context: _Context, name: str, text: str) -> None:
    # As in Redis, only the vote's epoch is saved. That is enough to prevent a second vote in it.
    epochs.use_up_vote(context.group(name), _number(context, text))


def _known_replica(context: _Context, name: str, host: str, port: str) -> None:
    group = context.group(name)
    address = (_host(context, host), _port(context, port))
    if node_name(*address) in group.replicas:
        raise ConfigError("Duplicate hostname and port for replica.")
    group.add_replica(context.now_ms, *address)


def _known_sentinel(context: _Context, name: str, host: str, port: str, run_id: str = "") -> None:
    group = context.group(name)
    if not run_id:
        return  # an old format without the ID; a hello message will add that Sentinel again
    if run_id in group.peers:
        raise ConfigError("Duplicate runid for sentinel.")
    group.add_peer(context.now_ms, run_id, _host(context, host), _port(context, port))


def _rename_command(context: _Context, name: str, command: str, new: str) -> None:
    renamed = context.group(name).settings.renamed
    if command.upper() in renamed:
        raise ConfigError("Same command renamed multiple times with rename-command.")
    renamed[command.upper()] = new


class Phase(IntEnum):
    """The order in which lines are applied, whatever their order in the file."""

    GLOBAL = 0
    MONITOR = 1
    GROUP = 2


class Directive(NamedTuple):
    """One kind of ``sentinel`` line: its reader, its entry in the manual, and its phase."""

    read: Callable[..., None]
    usage: str  # one word for each argument; optional ones are in brackets
    summary: str
    phase: Phase = Phase.GROUP

    def accepts(self, count: int) -> bool:
        """Return whether a line may have this many arguments."""
        most = len(self.usage.split())
        return most - self.usage.count("[") <= count <= most


_GLOBALS: Final = {
    "myid": Directive(_my_id, "ID", "The ID of this Sentinel. Written by Sentinel."),
    "current-epoch": Directive(
        _current_epoch, "EPOCH", "The highest epoch seen. Written by Sentinel."
    ),
    "announce-ip": Directive(
        _global("announce_ip"), "HOST", "The address at which the other Sentinels reach this one."
    ),
    "announce-port": Directive(
        _global("announce_port", _port),
        "PORT",
        "The port at which the other Sentinels reach this one.",
    ),
    "sentinel-user": Directive(
        _global("sentinel_user"), "USER", "The user as which it logs in to the other Sentinels."
    ),
    "sentinel-pass": Directive(
        _global("sentinel_pass"),
        "PASSWORD",
        "The password for the other Sentinels. Default: `requirepass`.",
    ),
    "deny-scripts-reconfig": Directive(
        _switch("deny_scripts_reconfig", "options"),
        "yes/no",
        "Whether SENTINEL SET must not change scripts. Default: yes.",
    ),
    "resolve-hostnames": Directive(
        _switch("resolve_hostnames"),
        "yes/no",
        "Whether host names are accepted as addresses. Default: no.",
    ),
    "announce-hostnames": Directive(
        _switch("announce_hostnames"),
        "yes/no",
        "Whether host names are given to clients and replicas. Default: no.",
    ),
    "tls-verify-hostnames": Directive(
        _tls_verify_hostnames,
        "no",
        "Certificates are checked only against the CA. The default of Redis 8.12, yes, is refused.",
    ),
}
DIRECTIVES: Final = {
    **{name: option._replace(phase=Phase.GLOBAL) for name, option in _GLOBALS.items()},
    "monitor": Directive(
        _monitor,
        "GROUP HOST PORT QUORUM",
        "Monitor a primary. QUORUM Sentinels must agree that it is down.",
        Phase.MONITOR,
    ),
    "down-after-milliseconds": Directive(
        _option("down_after_ms", _period),
        "GROUP MS",
        "A server is down after this long without a valid reply. Default: 30000.",
    ),
    "failover-timeout": Directive(
        _option("failover_timeout_ms", _period),
        "GROUP MS",
        "The time limit of a failover's phases. Default: 180000.",
    ),
    "parallel-syncs": Directive(
        _option("parallel_syncs", _number),
        "GROUP N",
        "How many replicas are pointed to a new primary at a time. Default: 1.",
    ),
    "notification-script": Directive(
        _option("notification_script", _script("Notification")),
        "GROUP PATH",
        "A program that is run for each warning event.",
    ),
    "client-reconfig-script": Directive(
        _option("client_reconfig_script", _script("Client reconfiguration")),
        "GROUP PATH",
        "A program that is run when the primary changes.",
    ),
    "auth-pass": Directive(
        _option("auth_pass"), "GROUP PASSWORD", "The password for the group's servers."
    ),
    "auth-user": Directive(_option("auth_user"), "GROUP USER", "The user for the group's servers."),
    "master-reboot-down-after-period": Directive(
        _option("reboot_down_after_ms", _non_negative),
        "GROUP MS",
        "How long a restarted primary may load its data. Default: 0, no limit.",
    ),
    "primary-reboot-down-after-period": Directive(
        _option("reboot_down_after_ms", _non_negative),
        "GROUP MS",
        "Valkey's name for `master-reboot-down-after-period`.",
    ),
    "config-epoch": Directive(
        _config_epoch, "GROUP EPOCH", "The epoch of the last failover. Written by Sentinel."
    ),
    "leader-epoch": Directive(
        _leader_epoch, "GROUP EPOCH", "The epoch of its last vote. Written by Sentinel."
    ),
    "known-replica": Directive(
        _known_replica, "GROUP HOST PORT", "A discovered replica. Written by Sentinel."
    ),
    "known-slave": Directive(_known_replica, "GROUP HOST PORT", "The old name of `known-replica`."),
    "known-sentinel": Directive(
        _known_sentinel, "GROUP HOST PORT [ID]", "A discovered Sentinel. Written by Sentinel."
    ),
    "rename-command": Directive(
        _rename_command, "GROUP COMMAND NAME", "The name that a command has on the group's servers."
    ),
}


def read(sentinel: Sentinel, now_ms: int, lines: Iterable[SentinelLine]) -> None:
    """Apply the ``sentinel`` lines of a file. Raise LineError at the first invalid line found."""
    context = _Context(now_ms, sentinel)
    phases: dict[Phase, list[SentinelLine]] = {phase: [] for phase in Phase}
    for line in lines:
        directive = DIRECTIVES.get(line.words[0].lower())
        if directive is None or not directive.accepts(len(line.words) - 1):
            raise LineError(line, _UNKNOWN)
        phases[directive.phase].append(line)
    for line in chain.from_iterable(phases.values()):
        try:
            DIRECTIVES[line.words[0].lower()].read(context, *line.words[1:])
        except ConfigError as error:
            raise LineError(line, str(error)) from error


# Writing


def write(sentinel: Sentinel) -> list[tuple[str, str]]:
    """Return all ``sentinel`` lines for the current state, as ``(option, line)`` pairs.

    Redis: ``rewriteConfigSentinelOption``.
    """
    settings = sentinel.settings
    lines = [("myid", settings.my_id)]
    if not settings.deny_scripts_reconfig:
        lines.append(("deny-scripts-reconfig", "no"))
    if settings.resolve_hostnames:
        lines.append(("resolve-hostnames", "yes"))
    if settings.announce_hostnames:
        lines.append(("announce-hostnames", "yes"))
    head = _prefixed(lines)
    for group in sentinel.groups.values():
        state = _saved_state(group)
        if state != group.saved_state:
            group.saved_state = state
            group.saved_lines = _prefixed(_group_lines(group))
        head += group.saved_lines
    lines = [("current-epoch", str(sentinel.shared.current_epoch))]
    if settings.announce_ip:
        lines.append(("announce-ip", quoted(settings.announce_ip)))
    if settings.announce_port:
        lines.append(("announce-port", str(settings.announce_port)))
    if settings.sentinel_user:
        lines.append(("sentinel-user", word(settings.sentinel_user)))
    if settings.sentinel_pass:
        lines.append(("sentinel-pass", word(settings.sentinel_pass)))
    return head + _prefixed(lines)


def _saved_state(group: Group) -> object:
    """Return all that ``_group_lines`` reads. The lines are rendered again only if it changes."""
    settings = group.settings
    return (
        group.shared.settings.resolve_hostnames,
        group.config_epoch,
        group.vote.epoch,
        group.announced_primary.name,
        [*vars(settings).values(), *settings.renamed.items()],
        [
            (member.name, member.link.host, member.link.ip, member.link.port)
            for member in group.members()
        ],
    )


def _prefixed(lines: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    return [(f"sentinel {option}", f"sentinel {option} {rest}") for option, rest in lines]


def _group_lines(group: Group) -> Iterable[tuple[str, str]]:
    name = word(group.name)
    settings = group.settings
    primary = group.announced_primary
    yield "monitor", f"{name} {_address(group, primary)} {settings.quorum}"
    for option, value, default in _options(settings):
        if value != default:
            yield option, f"{name} {word(str(value))}"
    yield "config-epoch", f"{name} {group.config_epoch}"
    yield "leader-epoch", f"{name} {group.vote.epoch}"
    replicas = (node for node in group.nodes() if node is not primary)
    for address in dict.fromkeys(_address(group, replica) for replica in replicas):
        yield "known-replica", f"{name} {address}"
    for peer in group.peers.values():
        yield "known-sentinel", f"{name} {_address(group, peer)} {word(peer.run_id)}"
    for command, new in settings.renamed.items():
        yield "rename-command", f"{name} {word(command)} {word(new)}"


def _options(settings: GroupSettings) -> Iterable[tuple[str, object, object]]:
    """Yield ``(option, value, default)`` for each group option. Defaults are not written."""
    yield "down-after-milliseconds", settings.down_after_ms, Periods.down_after_ms
    yield "failover-timeout", settings.failover_timeout_ms, Periods.failover_timeout_ms
    yield "parallel-syncs", settings.parallel_syncs, GroupSettings.parallel_syncs
    yield "notification-script", settings.notification_script, ""
    yield "client-reconfig-script", settings.client_reconfig_script, ""
    yield "auth-pass", settings.auth_pass, ""
    yield "auth-user", settings.auth_user, ""
    yield "master-reboot-down-after-period", settings.reboot_down_after_ms, 0


def _address(group: Group, instance: Instance) -> str:
    host = instance.host if group.shared.settings.resolve_hostnames else instance.ip
    return f"{word(host)} {instance.port}"


def word(text: str) -> str:
    """Return ``text`` as one word of the configuration file, quoted if necessary."""
    return text if _PLAIN.fullmatch(text) else quoted(text)
