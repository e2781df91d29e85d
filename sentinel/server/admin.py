"""The administrative commands: add and remove groups, change settings, request a failover.

Each function makes its change or raises the error that Redis replies with. As in Redis, SENTINEL
SET applies its options in order, so those before an invalid one stay changed. A change is saved
when the driver performs the resulting actions, so only the driver knows whether saving has failed.

Arguments must not contain control characters. A line break would inject a line into the
configuration file, and such a line can name a script to run.
"""

import re
from collections.abc import Callable, Sequence
from itertools import zip_longest
from typing import Final, NoReturn

from pyredis.base.log_levels import LEVELS
from pyredis.base.quorum import majority
from pyredis.config import ha_extensions
from pyredis.config.config import ConfigError, encode
from pyredis.protocol.glob import compile_glob, compile_search
from pyredis.protocol.resp import Error
from pyredis.sentinel import extensions
from pyredis.sentinel.machine import Sentinel
from pyredis.sentinel.model.events import MonitoringStarted
from pyredis.sentinel.model.failover import Mode, State
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.names import RETRY_MS, is_ip
from pyredis.sentinel.model.settings import PERIODS, PORT_MAX
from pyredis.sentinel.rules import election, epochs, monitoring, selection
from pyredis.sentinel.rules.failover import end as end_failover

_INTEGER: Final = re.compile(r"0|-?[1-9][0-9]{0,18}")
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f]")


def find(sentinel: Sentinel, name: str) -> Group:
    """Return the group with that name, or raise Error."""
    if name not in sentinel.groups:
        raise Error("ERR No such master with that name")
    return sentinel.groups[name]


def reject_control_characters(command: str, words: Sequence[str], first_index: int = 2) -> None:
    """Raise Error if an argument has a control character, which could add a line to the file."""
    for number, word in enumerate(words, first_index):
        if _CONTROL.search(word):
            raise Error(
                f"ERR Invalid argument at index {number} for SENTINEL {command}: "
                "control characters are not allowed"
            )


def _integer(text: str, low: int, high: int = 1 << 62) -> int | None:
    if _INTEGER.fullmatch(text) and low <= int(text) <= high:
        return int(text)
    return None


# Groups


def monitor(sentinel: Sentinel, now_ms: int, name: str, host: str, port: str, quorum: str) -> bool:
    """Handle SENTINEL MONITOR. Return False, with no change, while ``host`` is being resolved.

    Raises Error for an invalid argument, or a name that is in use.
    """
    reject_control_characters("MONITOR", (name, host, port, quorum))
    quorum_size = _integer(quorum, -(1 << 31))
    number = _integer(port, -(1 << 31))
    if quorum_size is None:
        raise Error("ERR Invalid quorum")
    if number is None:
        raise Error("ERR Invalid port")
    if quorum_size <= 0:
        raise Error("ERR Quorum must be 1 or greater.")
    if not is_ip(host):
        names, may_resolve = sentinel.shared.names, sentinel.settings.resolve_hostnames
        if may_resolve:
            names.request(now_ms, host, age_ms=RETRY_MS)
            if names.is_pending(host) and not names.addresses(host):
                return False
        if not may_resolve or not names.addresses(host):
            raise Error("ERR Invalid IP address or hostname specified")
    if not 0 <= number <= PORT_MAX:
        raise Error("ERR Invalid port number.")
    if name in sentinel.groups:
        raise Error("ERR Duplicate master name.")
    group = sentinel.add_group(now_ms, name, host, number, quorum_size)
    # A group that was removed a moment ago may have had our vote in this epoch.
    epochs.use_up_vote(group, sentinel.shared.current_epoch)
    sentinel.shared.save()
    group.emit(MonitoringStarted(name, group.as_member(group.primary), quorum_size))
    return True


def remove(sentinel: Sentinel, now_ms: int, name: str) -> None:
    """Handle SENTINEL REMOVE: stop monitoring a group."""
    group = find(sentinel, name)
    group.notify("warning", "-monitor", group.primary)
    del sentinel.groups[name]
    group.abandon(now_ms)
    group.close()
    sentinel.shared.save()


def reset(sentinel: Sentinel, now_ms: int, pattern: str) -> int:
    """Handle SENTINEL RESET: reset the groups whose names match a glob. Return their number."""
    matches = compile_glob(encode(pattern))
    found = [group for name, group in sentinel.groups.items() if matches(encode(name))]
    for group in found:
        if group.failover.state is State.RECONF_SLAVES:  # the promotion stands
            end_failover(group, now_ms)
        group.abandon(now_ms)
        group.reset(now_ms)
        epochs.use_up_vote(group, group.vote.epoch)  # as in Redis, only its epoch is kept
    if found:
        sentinel.shared.save()
    return len(found)


def failover(sentinel: Sentinel, now_ms: int, name: str, mode: str = "") -> None:
    """Handle SENTINEL FAILOVER: start a forced failover, or a coordinated one if ``mode`` says so.

    The primary need not be down. Raise Error if a failover is in progress, no replica is eligible,
    or the primary does not support the mode.
    """
    group = find(sentinel, name)
    is_coordinated = mode.lower() == "coordinated"
    if mode and not is_coordinated:
        raise Error("ERR Unknown failover option specified")
    if is_coordinated and not group.primary.report.failover:
        raise Error("NOGOODPRIMARY Primary does not support FAILOVER command")
    if group.failover.is_active:
        raise Error("INPROG Failover already in progress")
    manual_mode = Mode.COORDINATED if is_coordinated else Mode.FORCED
    if not selection.select(group, now_ms, manual_mode).eligible:
        if is_coordinated:  # The operator may just have raised a priority, and will try again.
            for node in group.replicas.values():
                if node.report.priority == 0 and node.link.is_open:
                    monitoring.request_info(group, now_ms, node)
        raise Error("NOGOODSLAVE No suitable replica to promote")
    kind = "coordinated " if is_coordinated else ""
    sentinel.shared.log("warning", f"Executing user requested {kind}FAILOVER of '{name}'")
    election.start(group, now_ms, manual_mode)


def check_quorum(sentinel: Sentinel, name: str) -> str:
    """Handle SENTINEL CKQUORUM. Return the status text, or raise a NOQUORUM error.

    The Sentinels that are not SDOWN must reach both the quorum (for ODOWN) and a majority (to elect
    a leader).
    """
    group = find(sentinel, name)
    usable = 1 + sum(not peer.is_down for peer in group.peers.values())
    problems = []
    if usable < group.settings.quorum:
        problems.append(
            "Not enough available Sentinels to reach the specified quorum for this master"
        )
    if usable < majority(len(group.peers) + 1):
        problems.append(
            "Not enough available Sentinels to reach the majority and authorize a failover"
        )
    if problems:
        raise Error(f"NOQUORUM {usable} usable Sentinels. {'. '.join(problems)}")
    return f"OK {usable} usable Sentinels. Quorum and failover authorization can be reached"


# SENTINEL SET


def _bad_value(option: str, value: str) -> NoReturn:
    raise Error(f"ERR Invalid argument '{value}' for SENTINEL SET '{option}'")


def _number_option(attribute: str, low: int) -> Callable[[Group, str, str], None]:
    def change(group: Group, option: str, value: str) -> None:
        number = _integer(value, low)
        if number is None:
            _bad_value(option, value)
        setattr(group.settings, attribute, number)

    return change


def _script_option(attribute: str, title: str) -> Callable[[Group, str, str], None]:
    def change(group: Group, option: str, path: str) -> None:
        if group.shared.settings.deny_scripts_reconfig:
            raise Error(
                "ERR Reconfiguration of scripts path is denied for security reasons. Check the "
                "deny-scripts-reconfig configuration directive in your Sentinel configuration"
            )
        if path and not group.shared.environment.can_run(path):
            raise Error(f"ERR {title} script seems non existing or non executable")
        setattr(group.settings, attribute, path)

    return change


def _login_option(attribute: str) -> Callable[[Group, str, str], None]:
    return lambda group, option, value: setattr(group.settings, attribute, value)


OPTIONS: Final[dict[str, Callable[[Group, str, str], None]]] = {
    "down-after-milliseconds": _number_option("down_after_ms", 1),
    "failover-timeout": _number_option("failover_timeout_ms", 1),
    "parallel-syncs": _number_option("parallel_syncs", 1),
    "notification-script": _script_option("notification_script", "Notification"),
    "client-reconfig-script": _script_option("client_reconfig_script", "Client reconfiguration"),
    "auth-pass": _login_option("auth_pass"),
    "auth-user": _login_option("auth_user"),
    "quorum": _number_option("quorum", 1),
    "master-reboot-down-after-period": _number_option("reboot_down_after_ms", 0),
    "primary-reboot-down-after-period": _number_option("reboot_down_after_ms", 0),
}
"""Options of SENTINEL SET with one value."""


def set_options(sentinel: Sentinel, now_ms: int, name: str, words: Sequence[str]) -> None:
    """Handle SENTINEL SET: apply the options and values in ``words`` to a group, in order.

    Raises Error for an unknown group, or at the first invalid option; those before it stay applied.
    """
    group = find(sentinel, name)
    reject_control_characters("SET", (name, *words))
    remaining = list(words)
    has_changed = False
    try:
        while remaining:
            option = remaining.pop(0)
            change = OPTIONS.get(option.lower())
            if change is not None and remaining:
                value = remaining.pop(0)
                change(group, option, value)
                shown = "******" if option.lower() == "auth-pass" else value
            elif option.lower() == "rename-command" and len(remaining) > 1:
                value, new = remaining.pop(0), remaining.pop(0)
                _rename(group, option, value, new)
                shown = f"{value} {new}"
            else:
                raise Error(
                    f"ERR Unknown option or number of arguments for SENTINEL SET '{option}'"
                )
            has_changed = True
            group.notify("warning", "+set", group.primary, f"{option} {shown}")
            if option.lower() in ("auth-pass", "auth-user"):
                for node in group.nodes():
                    node.link.reconnect(now_ms)
    finally:
        if has_changed:
            group.schedule_rules()  # a period may be shorter now
            sentinel.shared.save()


def _rename(group: Group, option: str, command: str, new: str) -> None:
    if not command or not new:
        _bad_value(option, new if command else command)
    renamed = group.settings.renamed
    renamed.pop(command.upper(), None)
    if new.upper() != command.upper():
        renamed[command.upper()] = new


# SENTINEL CONFIG


def _boolean_setting(value: str) -> bool | None:
    return {"yes": True, "no": False}.get(value.lower())


def _extensions_setting(value: str) -> frozenset[str] | None:
    try:
        return ha_extensions.parse(value)
    except ConfigError:
        return None


OWN_SETTINGS: Final = ("ha-extensions", "ha-data-wait")
"""The settings that Redis does not have."""

SETTINGS: Final[dict[str, tuple[str, Callable[[str], object]]]] = {
    "resolve-hostnames": ("resolve_hostnames", _boolean_setting),
    "announce-hostnames": ("announce_hostnames", _boolean_setting),
    "announce-ip": ("announce_ip", str),
    "announce-port": ("announce_port", lambda value: _integer(value, 0, PORT_MAX)),
    "sentinel-user": ("sentinel_user", str),
    "sentinel-pass": ("sentinel_pass", str),
    "loglevel": ("loglevel", lambda value: value.lower() if value.lower() in LEVELS else None),
    "ha-extensions": ("ha_extensions", _extensions_setting),
    "ha-data-wait": ("ha_data_wait", lambda value: _integer(value, -1)),
}
"""For each global setting: its ``Settings`` attribute, and a parser (None for a bad value)."""


def _show_setting(value: object) -> str:
    if isinstance(value, frozenset):
        return ha_extensions.show(value)
    if isinstance(value, bool):
        return "yes" if value else "no"
    return str(value)


def get_settings(sentinel: Sentinel, patterns: Sequence[str]) -> dict[bytes, bytes]:
    """Handle SENTINEL CONFIG GET: return the global settings that match any of the globs."""
    # The pattern "*" must not return the settings that only pyredis has, because a tool may copy
    # the result to one of Redis' Sentinels.
    search = compile_search([name.encode() for name in SETTINGS if name not in OWN_SETTINGS])
    search_own = compile_search([name.encode() for name in OWN_SETTINGS])
    found = {}
    for pattern in patterns:
        matching = search_own if pattern.lower().startswith("ha") else search
        for name in matching(encode(pattern)):
            attribute, _ = SETTINGS[name.decode()]
            found[name] = encode(_show_setting(getattr(sentinel.settings, attribute)))
    return found


def _parse_settings(words: Sequence[str]) -> dict[str, object]:
    """Return the values of name-value pairs, by attribute of ``Settings``. Raises Error."""
    new: dict[str, object] = {}
    for name, text in zip_longest(words[::2], words[1::2]):
        if name.lower() not in SETTINGS:
            raise Error(f"ERR Invalid argument '{name}' to SENTINEL CONFIG SET")
        attribute, parse = SETTINGS[name.lower()]
        if attribute in new:
            raise Error(f"ERR Duplicate argument '{name}' to SENTINEL CONFIG SET")
        if text is None:
            raise Error(f"ERR Missing argument '{name}' value")
        value = parse(text)
        if value is None:
            raise Error(f"ERR Invalid value '{text}' to SENTINEL CONFIG SET '{name}'")
        new[attribute] = value
    return new


def set_settings(sentinel: Sentinel, now_ms: int, words: Sequence[str]) -> None:
    """Handle SENTINEL CONFIG SET: apply all name-value pairs, or none if one is invalid.

    Raises Error in the latter case.
    """
    reject_control_characters("CONFIG SET", words)
    new = _parse_settings(words)
    if new.get("resolve_hostnames") is False:
        # Redis accepts this, and writes a file that it cannot read again.
        for member in (member for group in sentinel.groups.values() for member in group.members()):
            if not member.link.ip:
                raise Error(f"ERR Can't disable resolve-hostnames: '{member.host}' has no address")
    for attribute, value in new.items():
        setattr(sentinel.settings, attribute, value)
    if not new.keys().isdisjoint(("sentinel_user", "sentinel_pass")):
        for link in sentinel.shared.peer_links.values():
            if link.users:
                link.reconnect(now_ms)
    for group in sentinel.groups.values():
        extensions.attach(group)
        if any(attribute.startswith("announce_") for attribute in new):
            group.send_hello_now()  # The peers need our new address.
        else:
            group.schedule_rules()
    sentinel.shared.save()


# SENTINEL DEBUG


def get_periods(sentinel: Sentinel) -> dict[bytes, bytes]:
    """Handle SENTINEL DEBUG without arguments: return the timing parameters in milliseconds."""
    periods = sentinel.shared.periods
    return {
        name.encode(): b"%d" % getattr(periods, attribute) for name, attribute in PERIODS.items()
    }


def set_periods(sentinel: Sentinel, now_ms: int, words: Sequence[str]) -> None:
    """Handle SENTINEL DEBUG with arguments: apply pairs of a parameter name and milliseconds.

    Raises Error at the first invalid pair; those before it stay applied.
    """
    remaining = list(words)
    while remaining:
        name = remaining.pop(0)
        if name.upper() not in PERIODS or not remaining:
            raise Error(f"ERR Unknown option or number of arguments for SENTINEL DEBUG '{name}'")
        text = remaining.pop(0)
        value = _integer(text, 1)
        if value is None:
            raise Error(f"ERR Invalid argument '{text}' for SENTINEL DEBUG '{name}'")
        setattr(sentinel.shared.periods, PERIODS[name.upper()], value)
    for group in sentinel.groups.values():
        group.send_hello_by(now_ms + sentinel.shared.periods.hello_ms)  # The period may be shorter.


def simulate_failure(sentinel: Sentinel, words: Sequence[str]) -> tuple[str, ...]:
    """Handle SENTINEL SIMULATE-FAILURE: arrange a crash in the next failover that we lead.

    Earlier requests are cancelled. Return the supported modes if ``words`` contains HELP, and
    otherwise an empty tuple.

    Raises Error for an unknown mode.
    """
    shared = sentinel.shared
    shared.crash_after_election = shared.crash_after_promotion = False
    for word in words:
        if word.lower() == "crash-after-election":
            shared.crash_after_election = True
            when = "after being elected as the leader of a failover"
        elif word.lower() == "crash-after-promotion":
            shared.crash_after_promotion = True
            when = "after promoting a replica"
        elif word.lower() == "help":
            return "crash-after-election", "crash-after-promotion"
        else:
            raise Error("ERR Unknown failure simulation specified")
        shared.log("warning", f"Failure simulation: this Sentinel will crash {when}")
    return ()
