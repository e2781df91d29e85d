"""The command line of ``pyredis up``."""

import argparse
import contextlib
import io
import shlex
import shutil
import sys
import tempfile
import textwrap
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from pyredis.base.starting import importing
from pyredis.base.system.interpreter import child_environment, python_command
from pyredis.base.system.processes import start_detached
from pyredis.lab.scenario.actions import ACTION_TYPES, BY_VERB
from pyredis.lab.scenario.actions.base import NodeAction
from pyredis.lab.scenario.actions.network import NetworkAction
from pyredis.lab.scenario.actions.process import Start
from pyredis.local import WaitTimeoutError, free_port, wait_until
from pyredis.local.addresses import ANY_ADDRESS
from pyredis.local.ports import reserve
from pyredis.tools.console import ToolError
from pyredis.tools.up import control, kept, production
from pyredis.tools.up.layout import (
    PORT_MAX,
    Layout,
    address_in_use,
    check_peers_can_connect,
    ports_of,
)
from pyredis.tools.up.options import KINDS, Description, KindWord, parse

_HELP_COLUMN: Final = 33
_HELP_WIDTH: Final = 80


def _help_on_actions() -> str:
    """Return the syntax of each action that ``up`` has, with the first sentence about it."""
    indent = " " * _HELP_COLUMN
    lines = []
    for action_type in (each for each in ACTION_TYPES if each.spec.runs_on.up_command):
        usage = f"  pyredis up {action_type.spec.syntax}  ".ljust(_HELP_COLUMN)
        if len(usage) > _HELP_COLUMN:
            lines.append(usage.rstrip())
            usage = indent
        summary = action_type.description().partition(". ")[0].removesuffix(".")
        lines += textwrap.wrap(usage + summary, _HELP_WIDTH, subsequent_indent=indent)
    return "\n".join(lines)


HELP: Final = f"""\
  pyredis up                     a standalone node
  pyredis up sentinel            a primary, two replicas, and three Sentinels
  pyredis up cluster             a cluster of three primaries, each with a replica
  pyredis up raft                a Raft group of three, which loses no write
  pyredis up [KIND] -- COMMAND   any of these, for as long as a command runs

A command gets free ports unless you give --port, the variables of "up env" such
as REDIS_URL, and pyredis as redis-server, redis-cli, valkey-server and so on.
Its group loses what Redis would lose, unless you give --keep or --production.

For clients in a container or on another machine, add --host and --requirepass.
With --production, a group has TLS, users, metrics, Prometheus and HAProxy.
Any directive of redis.conf applies to all data servers: --maxmemory 10mb.
Ctrl-C ends a group, and leaves nothing behind. From a second terminal:

  pyredis up status              show the status, and how to connect
  pyredis up env                 print how to connect, as variables for a shell
  pyredis up logs [NODE] [-f]    show the group's events, or a node's log
  pyredis up load [rate N|stop]  write all the time; count outages and losses
  pyredis up start               start all nodes that are down
  pyredis up stop                end the group, as Ctrl-C does
  pyredis why                    ask the nodes about failovers

The actions are those of the lab's scenarios:

{_help_on_actions()}

A node is a name (node-2, sentinel-1), an address (127.0.0.2:6379), "primary",
or in a cluster "primary of slot 7". With several groups, add --port N, and
--host HOST if they have the same port.
"""
PORTS_TRIED: Final = 1000
_FOLLOW_S: Final = 0.2


def main(arguments: Sequence[str], program: str) -> int:
    """Run ``pyredis up``: start a group, or send a command to a running one. Raises ToolError."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="replace")  # not every terminal has the marks
    words = _with_verb_first(list(arguments))
    verb = words.pop(0) if words and not words[0].startswith("-") else ""
    if verb in KINDS:
        return _start(f"{program} {verb}".rstrip(), verb, words)
    if verb in BY_VERB and not BY_VERB[verb].spec.runs_on.up_command:
        raise ToolError(
            f"{program}: only the lab's scenarios have {verb!r}; see pyredis lab --help"
        )
    while verb.startswith("primary") and not verb.endswith(":") and words:
        verb += f" {words.pop(0)}"  # primary of slot 7: COMMAND
    known = ("status", "env", "logs", "load", *BY_VERB)
    if verb not in known and not verb.endswith(":"):
        advice = f"see {program} --help"
        if shutil.which(verb):
            advice = f"to run that program, write: {program} -- {shlex.join([verb, *words])}"
        raise ToolError(f"{program}: unknown command {verb!r}; {advice}")
    if "-h" in words or "--help" in words:
        print(HELP, end="")
        return 0
    _control(program, verb, words)
    return 0


def _with_verb_first(words: list[str]) -> list[str]:
    """Move a leading ``--port`` or ``--host`` behind the verb and its arguments, if any."""
    start = 0
    while start < len(words) and words[start] in ("--port", "--host"):
        start += 2
    if start >= len(words) or words[start].startswith("-"):
        return words
    end = words.index("--") if "--" in words else len(words)  # A command keeps its own words.
    return [*words[start:end], *words[:start], *words[end:]]


# Commands for a running group


def _control(program: str, verb: str, words: list[str]) -> None:
    port = _take_port(program, words)
    host = _take_host(program, words)
    if not verb.endswith(":"):
        words = ["primary" if each == "leader" else each for each in words]
    if verb == "status":
        if words:
            raise ToolError(f"{program} status shows all nodes: remove {' '.join(words)}")
        wants_one = port or host or control.enclosing()
        _print_statuses([control.choose((), port, host)] if wants_one else control.running())
    elif verb == "env":
        if words:
            raise ToolError(f"{program} env takes no arguments: remove {' '.join(words)}")
        _print_variables(control.choose((), port, host))
    elif verb == "logs":
        _print_log(words, port, host)
    elif verb == "stop" and not words:
        _stop(control.choose((), port, host))
    else:
        if verb in BY_VERB:
            _check_arguments(program, verb, words)
        home = control.choose([verb.removesuffix(":"), *words], port, host)
        print(control.request(home, "act", verb, *words, limit_s=control.COMMAND_S))


def _check_arguments(program: str, verb: str, words: Sequence[str]) -> None:
    """Raise ToolError for the mistakes in an action that need more help than the parser gives."""
    action_type = BY_VERB[verb]
    if issubclass(action_type, NodeAction) and action_type is not Start and not words:
        raise ToolError(f"{program} {verb}: name a node, as in: {program} {verb} node-1")
    if issubclass(action_type, NetworkAction) and "-" in words:
        raise ToolError(
            "The shell took '->' for a redirection, and made a file; write 'to' instead"
        )


def _take_port(program: str, words: list[str]) -> int:
    """Remove ``--port N`` from the arguments, and return N; 0 if it is absent."""
    value = _take_option("--port", words)
    if value is None:
        return 0
    if not value.isdecimal() or not 0 < int(value[:6]) <= PORT_MAX:
        raise ToolError(f"{program}: --port needs the port of a running group")
    return int(value)


def _take_host(program: str, words: list[str]) -> str:
    """Remove ``--host HOST`` from the arguments, and return HOST; "" if it is absent."""
    value = _take_option("--host", words)
    if value == "":
        raise ToolError(f"{program}: --host needs the host of a running group")
    return (value or "").lower()


def _take_option(option: str, words: list[str]) -> str | None:
    """Remove an option from the arguments, and return its value; None if it is absent."""
    for at, word in enumerate(words):
        name, has_value, value = word.partition("=")
        if name == option:
            value = value if has_value else "".join(words[at + 1 : at + 2])
            del words[at : at + (1 if has_value else 2)]
            return value
    return None


def _display() -> tuple[int, bool]:
    """Return the width of the output, and whether it takes colors."""
    return shutil.get_terminal_size().columns, sys.stdout.isatty()


def _print_status(home: Path) -> None:
    print(control.request(home, "status", *_display()), end="")


def _print_statuses(homes: Sequence[Path]) -> None:
    """Print the status of each group that responds. Raises ToolError for the others."""
    problems = []
    for home in homes:
        try:
            _print_status(home)
        except ToolError as error:
            nodes = control.nodes_of(home)
            problems.append(f"Port {nodes[0].port}: {error}" if nodes else str(error))
    if problems:
        raise ToolError("\n".join(problems))


def _print_variables(home: Path) -> None:
    for name, value in control.request(home, "env").items():
        print(f"export {name}={shlex.quote(value)}")


def _print_log(words: list[str], port: int, host: str) -> None:
    name = " ".join(each for each in words if each not in ("-f", "--follow"))
    home = control.choose([name], port, host)
    text, name, position = control.request(home, "log", name, 0, *_display())
    print(text, end="", flush=True)
    with contextlib.suppress(control.StoppedError):
        while "-f" in words or "--follow" in words:
            time.sleep(_FOLLOW_S)
            text, name, position = control.request(home, "log", name, position, *_display())
            print(text, end="", flush=True)


def _stop(home: Path) -> None:
    if home == control.enclosing():
        raise ToolError("This group ends with its command. To stop a node: pyredis up stop NODE")
    folder = control.describe(home)["keep"]
    with contextlib.suppress(control.StoppedError):  # it may exit before it has replied
        control.request(home, "stop", limit_s=control.COMMAND_S)
    try:
        wait_until(lambda: not home.exists(), control.COMMAND_S, "the group has stopped")
    except WaitTimeoutError as error:
        raise ToolError(str(error)) from error
    if folder and not Path(folder).exists():
        print(f"The group has stopped; {folder} is gone. If it was moved, give --keep its new path")
    else:
        print(f"The group has stopped; its files are {f'in {folder}' if folder else 'deleted'}")


# Starting a group


def _start(program: str, kind: KindWord, words: Sequence[str]) -> int:
    """Run the group that the arguments describe, and return the exit status."""
    description, options = parse(program, kind, words, "" if kind else HELP)
    if options.detach and options.home is None:
        _start_in_background([kind, *words] if kind else words)
        return 0
    if options.command and options.port is None:
        description = _on_free_ports(description)
    layout = description.layout()._replace(rules=options.rules or "")
    if options.production:
        production.check_libraries()
    keep = options.keep
    busy = address_in_use(layout)
    if not busy:  # This comes first, so that a wrong --host leaves no new directory behind.
        check_peers_can_connect(layout)
    with kept.reserved(keep, description) if keep else contextlib.nullcontext():
        if busy:  # If another run has both the directory and the port, the directory says more.
            raise ToolError(f"{_conflict_at(busy)} {_suggest_port(description, keep)}")
        if keep:
            layout = kept.resume(keep, description, layout)
        for warning in _warnings(description, layout):
            print(f"pyredis up: {warning}", file=sys.stderr)
        return _run(layout, options)


def _warnings(group: Description, layout: Layout) -> Iterator[str]:
    """Yield what the user may not expect of the group's addresses."""
    site = layout.site
    if site is None:
        return
    if site.is_exposed and not group.has_login:
        yield "there is no password, so whoever reaches the nodes can read and change all data."
    if site.is_exposed and group.kind == "cluster" and not layout.is_pyredis:
        _, bus_port = ports_of(layout.nodes[0])
        yield (
            f"the cluster bus is open: whoever reaches its ports, from {bus_port} on, can join "
            "the cluster and take its data. Only pyredis protects it with the password."
        )
    if not site.is_direct and not layout.discovery_nodes:
        yield (
            f"on this machine, {site.host} is not an address of the nodes. That is fine if it "
            "leads the clients to them."
        )
    elif site.is_loopback_by_name:
        yield (
            f"{site.host} is {site.own_ip} here, which other machines cannot reach. "
            f"For them, add --bind {ANY_ADDRESS}."
        )


def _run(layout: Layout, options: argparse.Namespace) -> int:
    keep = options.keep
    with importing(freeze=True):
        from pyredis.tools.up import session, wrapper

        if not options.command:  # Only the display needs rich, which is slow to import.
            from pyredis.tools.up import terminal

    home = Path(options.home) if options.home else control.new_control_folder()
    if options.command and not (keep or options.production):  # The data is only that of a test.
        layout = layout.standing_in()
    if options.production:
        try:
            layout = production.secured(layout, keep or home)
        except (OSError, ValueError) as error:
            shutil.rmtree(home, ignore_errors=True)
            raise ToolError(f"Cannot prepare the secrets in {keep or home}: {error}") from error
    plan = session.Plan(
        layout, home, keep, options.load, options.web, options.scrape, options.command
    )
    if plan.command:
        return wrapper.run(plan)
    terminal.run(plan)
    return 0


def _on_free_ports(group: Description) -> Description:
    """Return the same group on random free ports. Raises ToolError."""
    with contextlib.suppress(OSError):
        for _ in range(PORTS_TRIED):
            first = free_port()
            moved = group.on_port(first)
            layout = moved.layout()
            others = {port for node in layout.nodes for port in ports_of(node)} - {first}
            if reserve(others) and not address_in_use(layout):
                return moved
    raise ToolError("No free ports were found; choose one with --port")


def _start_in_background(words: Sequence[str]) -> None:
    """Run the same command in a process of its own, and wait until its group is ready."""
    home = control.new_control_folder()
    command = python_command("-m", "pyredis.tools.cli", "up", *words, "--home", str(home))
    with tempfile.TemporaryFile() as errors:
        process = start_detached(command, errors, env=child_environment({}))

        def is_ready() -> bool:
            if process.poll() is not None:
                shutil.rmtree(home, ignore_errors=True)
                errors.seek(0)
                raise ToolError(errors.read().decode(errors="replace").strip() or "It has stopped")
            with contextlib.suppress(control.StoppedError):  # it does not listen yet
                return bool(control.describe(home)["is_ready"])
            return False

        try:
            wait_until(is_ready, control.COMMAND_S, "the group is ready", poll_s=0.1)
        except (KeyboardInterrupt, WaitTimeoutError) as error:
            process.terminate()
            process.wait()
            shutil.rmtree(home, ignore_errors=True)
            raise ToolError(str(error) or "Interrupted") from error
        errors.seek(0)
        print(errors.read().decode(errors="replace"), end="", file=sys.stderr)
    _print_status(home)
    is_only_group = control.running() == [home] and not control.enclosing()
    options = "" if is_only_group else f" {control.options_for(home)}"
    print(f"The group runs in the background. To end it: pyredis up stop{options}")


def _conflict_at(address: str) -> str:
    """Say that an address is in use, and by which group of this user, if any."""
    host, _, port = address.rpartition(":")
    with contextlib.suppress(ToolError):  # No group is running.
        for home in control.running():
            for node in control.nodes_of(home):
                overlaps = host == ANY_ADDRESS or node.is_at(ANY_ADDRESS) or node.is_at(host)
                if node.port == int(port) and overlaps:
                    options = control.options_for(home)
                    return (
                        f"{address} is in use by {node.name} of another pyredis up. To see it: "
                        f"pyredis up status; to end it: pyredis up stop {options}."
                    )
    return f"{address} is in use."


def _suggest_port(group: Description, keep: Path | None) -> str:
    """Return a hint for a port conflict, with a free port if there is one."""
    if keep and kept.shape_in(keep):
        return f"The group in {keep} needs that address, so stop the server that has it"
    first = group.numbers["port"]
    with contextlib.suppress(ToolError):  # There are too few ports above.
        for port in range(first + 1, min(first + PORTS_TRIED, KINDS[group.kind]["port"].high)):
            if not address_in_use(group.on_port(port).layout()):
                return f"This port is free: --port {port}"
    return "Choose another --port"
