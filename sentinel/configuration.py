"""Reading and writing the ``sentinel`` lines of the configuration file.

The file holds both the operator's settings and the state that must survive a restart: epochs, the
epoch of the last vote, and the known replicas and Sentinels. ``DIRECTIVES`` lists every kind of
line. Whatever their order in the file, lines are applied in three passes: global settings,
``monitor`` lines, then per-group settings. Redis: ``sentinelHandleConfiguration``.

``write`` uses Redis' order and format, so each program can read the other's file. Words are quoted
only where necessary, as older versions of Redis read quotes but write none. The ``fast-fail`` lines
are specific to pyredis, and are written only if they differ from the defaults.

Every file that is written can be read again. Without ``resolve-hostnames`` it holds IP addresses
only, even for servers that have announced a name (``identity.admits``).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.config.config import ConfigError, LineError, SentinelLine
from pyredis.config.kinds import quoted
from pyredis.sentinel.model.instances import Instance, node_name
from pyredis.sentinel.model.names import is_ip, normal_ip
from pyredis.sentinel.model.settings import PORT_MAX, GroupSettings, Periods
from pyredis.sentinel.model.votes import Ballot

if TYPE_CHECKING:
    from pyredis.sentinel.machine import Sentinel
    from pyredis.sentinel.model.group import Group

_PLAIN: Final = re.compile(r"[!$-&(-\[\]-~]+")  # no blank, quote, backslash or "#"
_INTEGER: Final = re.compile(r"\s*[+-]?[0-9]{1,20}")
_FLOAT: Final = re.compile(r"[0-9]{1,9}(\.[0-9]{1,9})?[eE]\+?0?[0-9]")
_UNKNOWN: Final = "Unrecognized sentinel configuration statement."


class _Reading(NamedTuple):
    """The context passed to each directive's reader."""

    now_ms: int
    sentinel: Sentinel

    def group(self, name: str) -> Group:
        """Return the group with that name, or raise ConfigError."""
        if name not in self.sentinel.groups:
            raise ConfigError("No such master with specified name.")
        return self.sentinel.groups[name]


# Value parsers. They raise ConfigError for an invalid value.


def _number(reading: _Reading, text: str) -> int:
    """Read an integer as leniently as Redis, whose files are often made by templates.

    The leading digits count (``5000ms``, ``60000.0``), and no digits mean 0.
    """
    if _FLOAT.fullmatch(text):
        # Differs from Redis: it reads 1.8e+06, which is how Helm prints 1800000, as 1.
        return int(Decimal(text))
    digits = _INTEGER.match(text)
    number = int(digits[0]) if digits else 0
    if text and not _INTEGER.fullmatch(text):
        reading.sentinel.shared.log("warning", f"'{text}' in the configuration is read as {number}")
    return number


def _period(reading: _Reading, text: str) -> int:
    """Read a time of at least one millisecond."""
    period_ms = _number(reading, text)
    if period_ms <= 0:
        if not _INTEGER.match(text):
            raise ConfigError(f"'{text}' is not a number.")
        raise ConfigError("negative or zero time parameter.")
    return period_ms


def _yes(option: str, text: str, tail: str = "option") -> bool:
    if text.lower() not in ("yes", "no"):
        raise ConfigError(f"Please specify yes or no for the {option} {tail}.")
    return text.lower() == "yes"


def _port(reading: _Reading, text: str) -> int:
    port = _number(reading, text)
    if not 0 <= port <= PORT_MAX:
        raise ConfigError("Invalid port number.")
    return port


def _host(reading: _Reading, text: str) -> str:
    if not is_ip(text) and not reading.sentinel.settings.resolve_hostnames:
        raise ConfigError("Can't resolve instance hostname.")
    return normal_ip(text) or text


# Global settings


def _my_id(reading: _Reading, text: str) -> None:
    if len(text) != 40 or not _PLAIN.fullmatch(text):
        raise ConfigError("Malformed Sentinel id in myid option.")
    reading.sentinel.settings.my_id = text


def _current_epoch(reading: _Reading, text: str) -> None:
    reading.sentinel.shared.adopt_epoch(_number(reading, text))


def _announce_ip(reading: _Reading, text: str) -> None:
    reading.sentinel.settings.announce_ip = text


def _announce_port(reading: _Reading, text: str) -> None:
    reading.sentinel.settings.announce_port = _port(reading, text)


def _sentinel_user(reading: _Reading, text: str) -> None:
    reading.sentinel.settings.sentinel_user = text


def _sentinel_pass(reading: _Reading, text: str) -> None:
    reading.sentinel.settings.sentinel_pass = text


def _deny_scripts_reconfig(reading: _Reading, text: str) -> None:
    value = _yes("deny-scripts-reconfig", text, "options")
    reading.sentinel.settings.deny_scripts_reconfig = value


def _resolve_hostnames(reading: _Reading, text: str) -> None:
    reading.sentinel.settings.resolve_hostnames = _yes("resolve-hostnames", text)


def _announce_hostnames(reading: _Reading, text: str) -> None:
    reading.sentinel.settings.announce_hostnames = _yes("announce-hostnames", text)


# Groups


def _monitor(reading: _Reading, name: str, host: str, port: str, quorum: str) -> None:
    if _number(reading, quorum) <= 0:
        raise ConfigError("Quorum must be 1 or greater.")
    if name in reading.sentinel.groups:
        raise ConfigError("Duplicate master name.")
    reading.sentinel.add_group(
        reading.now_ms, name, _host(reading, host), _port(reading, port), _number(reading, quorum)
    )


# Per-group settings and state


def _down_after(reading: _Reading, name: str, text: str) -> None:
    reading.group(name).settings.down_after_ms = _period(reading, text)


def _failover_timeout(reading: _Reading, name: str, text: str) -> None:
    reading.group(name).settings.failover_timeout_ms = _period(reading, text)


def _parallel_syncs(reading: _Reading, name: str, text: str) -> None:
    reading.group(name).settings.parallel_syncs = _number(reading, text)


def _notification_script(reading: _Reading, name: str, path: str) -> None:
    group = reading.group(name)
    if not group.shared.around.can_run(path):
        raise ConfigError("Notification script seems non existing or non executable.")
    group.settings.notification_script = path


def _client_reconfig_script(reading: _Reading, name: str, path: str) -> None:
    group = reading.group(name)
    if not group.shared.around.can_run(path):
        raise ConfigError("Client reconfiguration script seems non existing or non executable.")
    group.settings.client_reconfig_script = path


def _auth_pass(reading: _Reading, name: str, text: str) -> None:
    reading.group(name).settings.auth_pass = text


def _auth_user(reading: _Reading, name: str, text: str) -> None:
    reading.group(name).settings.auth_user = text


def _reboot_down_after(reading: _Reading, name: str, text: str) -> None:
    group = reading.group(name)
    if _number(reading, text) < 0:
        raise ConfigError("negative time parameter.")
    group.settings.reboot_down_after_ms = _number(reading, text)


def _fast_fail(reading: _Reading, name: str, text: str) -> None:
    reading.group(name).settings.fast_fail = _yes("fast-fail", text)


def _fast_fail_grace(reading: _Reading, name: str, text: str) -> None:
    reading.group(name).settings.fast_fail_grace_ms = _period(reading, text)


def _config_epoch(reading: _Reading, name: str, text: str) -> None:
    reading.group(name).config_epoch = _number(reading, text)
    reading.sentinel.shared.adopt_epoch(_number(reading, text))


def _leader_epoch(reading: _Reading, name: str, text: str) -> None:
    # As in Redis, only the vote's epoch is saved. That is enough to prevent a second vote in it.
    reading.group(name).ballot = Ballot("", _number(reading, text))
    reading.sentinel.shared.adopt_epoch(_number(reading, text))


def _known_replica(reading: _Reading, name: str, host: str, port: str) -> None:
    group, address = reading.group(name), (_host(reading, host), _port(reading, port))
    if node_name(*address) in group.replicas:
        raise ConfigError("Duplicate hostname and port for replica.")
    group.add_replica(reading.now_ms, *address)


def _known_sentinel(reading: _Reading, name: str, host: str, port: str, run_id: str = "") -> None:
    group = reading.group(name)
    if not run_id:
        return  # an old format without the ID; a hello message will add that Sentinel again
    if run_id in group.peers:
        raise ConfigError("Duplicate runid for sentinel.")
    group.add_peer(reading.now_ms, run_id, _host(reading, host), _port(reading, port))


def _rename_command(reading: _Reading, name: str, command: str, new: str) -> None:
    renamed = reading.group(name).settings.renamed
    if command.upper() in renamed:
        raise ConfigError("Same command renamed multiple times with rename-command.")
    renamed[command.upper()] = new


class Directive(NamedTuple):
    """One kind of ``sentinel`` line: its reader, argument counts and the pass that applies it."""

    read: Callable[..., None]
    counts: tuple[int, ...]  # the allowed numbers of arguments
    round: int = 2


DIRECTIVES: Final = {
    "myid": Directive(_my_id, (1,), 0),
    "current-epoch": Directive(_current_epoch, (1,), 0),
    "announce-ip": Directive(_announce_ip, (1,), 0),
    "announce-port": Directive(_announce_port, (1,), 0),
    "sentinel-user": Directive(_sentinel_user, (1,), 0),
    "sentinel-pass": Directive(_sentinel_pass, (1,), 0),
    "deny-scripts-reconfig": Directive(_deny_scripts_reconfig, (1,), 0),
    "resolve-hostnames": Directive(_resolve_hostnames, (1,), 0),
    "announce-hostnames": Directive(_announce_hostnames, (1,), 0),
    "monitor": Directive(_monitor, (4,), 1),
    "down-after-milliseconds": Directive(_down_after, (2,)),
    "failover-timeout": Directive(_failover_timeout, (2,)),
    "parallel-syncs": Directive(_parallel_syncs, (2,)),
    "notification-script": Directive(_notification_script, (2,)),
    "client-reconfig-script": Directive(_client_reconfig_script, (2,)),
    "auth-pass": Directive(_auth_pass, (2,)),
    "auth-user": Directive(_auth_user, (2,)),
    "master-reboot-down-after-period": Directive(_reboot_down_after, (2,)),
    "primary-reboot-down-after-period": Directive(_reboot_down_after, (2,)),
    "fast-fail": Directive(_fast_fail, (2,)),
    "fast-fail-grace": Directive(_fast_fail_grace, (2,)),
    "config-epoch": Directive(_config_epoch, (2,)),
    "leader-epoch": Directive(_leader_epoch, (2,)),
    "known-replica": Directive(_known_replica, (3,)),
    "known-slave": Directive(_known_replica, (3,)),
    "known-sentinel": Directive(_known_sentinel, (3, 4)),
    "rename-command": Directive(_rename_command, (3,)),
}


def read(sentinel: Sentinel, now_ms: int, lines: Iterable[SentinelLine]) -> None:
    """Apply the ``sentinel`` lines of a file. Raise LineError at the first invalid line found."""
    reading = _Reading(now_ms, sentinel)
    rounds: tuple[list[SentinelLine], ...] = ([], [], [])
    for line in lines:
        directive = DIRECTIVES.get(line.words[0].lower())
        if directive is None or len(line.words) - 1 not in directive.counts:
            raise LineError(line, _UNKNOWN)
        rounds[directive.round].append(line)
    for line in (line for each in rounds for line in each):
        try:
            DIRECTIVES[line.words[0].lower()].read(reading, *line.words[1:])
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
        if state != group.saved_lines[0]:
            group.saved_lines = (state, _prefixed(_group_lines(group)))
        head += group.saved_lines[1]
    lines = [("current-epoch", str(sentinel.shared.epoch))]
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
        group.ballot.epoch,
        [*vars(settings).values(), *settings.renamed.items()],
        [(each.name, each.link.host, each.link.ip, each.link.port) for each in group.members()],
    )


def _prefixed(lines: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    return [(f"sentinel {option}", f"sentinel {option} {rest}") for option, rest in lines]


def _group_lines(group: Group) -> Iterable[tuple[str, str]]:
    name, settings, primary = word(group.name), group.settings, group.primary
    yield "monitor", f"{name} {_address(group, primary)} {settings.quorum}"
    for option, value, default in _options(settings):
        if value != default:
            yield option, f"{name} {word(str(value))}"
    yield "config-epoch", f"{name} {group.config_epoch}"
    yield "leader-epoch", f"{name} {group.ballot.epoch}"
    for address in dict.fromkeys(_address(group, each) for each in group.replicas.values()):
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
    yield "fast-fail", "yes" if settings.fast_fail else "no", "no"
    yield "fast-fail-grace", settings.fast_fail_grace_ms, GroupSettings.fast_fail_grace_ms


def _address(group: Group, instance: Instance) -> str:
    host = instance.host if group.shared.settings.resolve_hostnames else instance.ip
    return f"{word(host)} {instance.port}"


def word(text: str) -> str:
    """Return ``text`` as one word of the configuration file, quoted if necessary."""
    return text if _PLAIN.fullmatch(text) else quoted(text)
