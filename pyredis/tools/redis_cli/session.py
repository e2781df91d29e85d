"""The connection of ``pyredis cli``, and the state that it restores after reconnecting."""

import argparse
import os
import re
import sys
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from pyredis.protocol.client.blocking import Client, ClientError, Target
from pyredis.protocol.client.replies import Failure, Push, Reply, Status
from pyredis.protocol.quoting import split_args
from pyredis.tools.login import target_at
from pyredis.tools.redis_cli.reply_format import pretty, raw

_STREAMS: Final = frozenset((b"subscribe", b"psubscribe", b"ssubscribe", b"monitor"))
"""After these commands the node sends messages until the connection ends."""

_TEXTS: Final = frozenset(
    b"info lolwut client.list client.info cluster.info cluster.nodes latency.doctor latency.graph "
    b"memory.doctor memory.malloc-stats debug.htstats debug.htstats-key".split()
)
"""The replies to these commands are text for people, and are printed without quotes."""

_COUNT: Final = re.compile(rb"[+-]?\d{1,18}")
_REDIRECTION: Final = re.compile(r"(MOVED|ASK) (\d+) (.*):(\d+)")
_REDIRECTIONS_MAX: Final = 16


class _Redirection(NamedTuple):
    """A MOVED or ASK reply."""

    slot: int
    target: Target
    needs_asking: bool


class Session:
    """The state of a CLI session. If the connection is lost, the next command reconnects."""

    def __init__(
        self, target: Target, options: argparse.Namespace, hosts: Mapping[str, str] | None = None
    ) -> None:
        """``hosts`` has the host to use instead, for some ``host:port`` of redirections."""
        self.target = target
        self._options = options
        self._hosts = hosts or {}
        self._show: Callable[[Reply], bytes] = options.show
        self._connect_s = options.connect_s or None
        self._errors_fail = options.errors_fail
        self._redirections_max = _REDIRECTIONS_MAX if options.follows else 0
        self._protocol = options.protocol
        self.database = options.database
        self._database_before = ""  # the database selected before MULTI
        self._in_transaction = False
        self._client: Client | None = None
        self._others: dict[Target, Client] = {}  # the nodes to which ``pipeline`` was redirected
        self._is_lost = False  # the last command failed because there was no connection

    @property
    def prompt(self) -> str:
        """The prompt: host and port, the database if it is not 0, and (TX) in a transaction."""
        if self._is_lost:
            return "not connected> "
        database = f"[{self.database}]" if self.database != "0" else ""
        return f"{self.target.name}{database}{'(TX)' if self._in_transaction else ''}> "

    def connect(self, *, is_interactive: bool = False) -> Client:
        """Return the connection, opening and setting it up if there is none. Raises ClientError.

        Differs from redis-cli, which goes on in database 0 if SELECT fails. Here that is an error,
        unless the session is interactive: then the prompt shows database 0.
        """
        if self._client is None:
            self._is_lost = True
            self._in_transaction = False
            target = self.target
            client = Client(target._replace(password=""), self._connect_s)
            if self._connect_s is not None:
                client.set_timeout(None)  # A command may block for any time.
            steps = [target.auth_command] if target.password else []
            if self._protocol:
                steps.append(("HELLO", self._protocol))
            for step in steps:
                reply = client.request(*step)
                if isinstance(reply, Failure):
                    # Not fatal: the node may need no password.
                    print(f"{step[0]} failed: {reply}", file=sys.stderr)
            if self.database != "0":
                self._select(client, is_interactive=is_interactive)
            self._client = client
            self._is_lost = False
        return self._client

    def _select(self, client: Client, *, is_interactive: bool) -> None:
        reply = client.request("SELECT", self.database)
        if isinstance(reply, Failure):
            message = f"SELECT {self.database} failed: {reply}"
            if not is_interactive:
                client.close()
                raise ClientError(message)
            print(message, file=sys.stderr)
            self.database = "0"

    def run_line(self, line: bytes) -> None:
        """Split a line of input into arguments, and run it as a command. Raises ClientError.

        As in redis-cli, a number before the command repeats it, and ``connect HOST PORT`` selects
        the server for the following lines. That raises ToolError if the address is invalid.
        """
        try:
            words = split_args(line)
        except ValueError:
            print("Invalid argument(s)", flush=True)
            return
        match words:
            case [name, host, port] if name.lower() == b"connect":
                # The login is chosen anew, so that a local group's password stays in that group.
                self._move_to(target_at(self._options, os.fsdecode(b"%b:%b" % (host, port))))
            case [count, *command] if command and _COUNT.fullmatch(count):
                if int(count) <= 0:
                    print("Invalid redis-cli repeat command option value.", flush=True)
                for _ in range(int(count)):
                    self.run(command)
            case [_, *_]:
                self.run(words)

    def _move_to(self, target: Target) -> None:
        """Close the connection, so that the next command connects to ``target``."""
        if self._client is not None:
            self._client.close()
            self._client = None
        self.target = target

    def run(self, words: list[bytes]) -> Reply:
        """Run a command and print its reply. After SUBSCRIBE or MONITOR, keep printing messages.

        Raises ClientError if the connection cannot be opened or is lost.
        """
        client = self.connect()
        name = words[0].lower()
        with_subcommand = b".".join(words[:2]).lower()
        show = _as_text if name in _TEXTS or with_subcommand in _TEXTS else self._show
        try:
            reply = self._request(words)
            for _ in range(self._redirections_max):
                if not self._follow(reply):
                    break
                client = self.connect()
                reply = self._request(words)
            self._print(reply, show)
            self._track_state(words, reply)
            if name in _STREAMS and not isinstance(reply, Failure):
                if show is pretty:
                    print("Reading messages... (press Ctrl-C to quit)", flush=True)
                while True:
                    self._print(client.read(), show)
        except (ClientError, KeyboardInterrupt) as error:
            self._is_lost = isinstance(error, ClientError)
            self._client = None
            client.close()
            if name != b"shutdown" or not self._is_lost:
                raise
            reply = None  # the end of the connection is the reply
        return reply

    def pipeline(self, commands: list[list[bytes]], encoded: bytes) -> list[Reply]:
        """Run commands, also given as RESP, and return their replies. Raises ClientError.

        If redirections are followed, each other node gets its share of the commands in their
        order, so those on one key keep it. As in ``run``, a transaction is not redirected.
        """
        replies = self.connect().exchange(encoded, len(commands))
        pending = self._outside_transactions(commands) if self._redirections_max else []
        for _ in range(self._redirections_max):
            # For each node: the redirections to it, by the index of the command.
            shares: dict[Target, dict[int, _Redirection]] = {}
            for index in pending:
                if redirection := self._redirection(replies[index]):
                    shares.setdefault(redirection.target, {})[index] = redirection
            for target, share in shares.items():
                for index, reply in self._resend(commands, target, share).items():
                    replies[index] = reply
            pending = sorted(index for share in shares.values() for index in share)
        return replies

    def _outside_transactions(self, commands: list[list[bytes]]) -> list[int]:
        """Track the MULTI state through these commands. Return the indexes of those outside it."""
        indexes = []
        for index, words in enumerate(commands):
            name = words[0].lower()
            if name in (b"multi", b"exec", b"discard"):
                self._in_transaction = name == b"multi"
            elif not self._in_transaction:
                indexes.append(index)
        return indexes

    def _resend(
        self, commands: list[list[bytes]], target: Target, share: dict[int, _Redirection]
    ) -> dict[int, Reply]:
        """Send a node its share of the commands, and return their replies by the same indexes."""
        if target not in self._others:
            self._others[target] = Client(target, timeout_s=None)
        requests = []
        positions = {}  # of each command among the requests
        for index, redirection in share.items():
            if redirection.needs_asking:
                requests.append([b"ASKING"])
            positions[index] = len(requests)
            requests.append(commands[index])
        replies = self._others[target].pipeline(requests)
        return {index: replies[position] for index, position in positions.items()}

    def _redirection(self, reply: Reply) -> _Redirection | None:
        """Parse a reply if it is a redirection. One without a host means the current host."""
        found = _REDIRECTION.fullmatch(reply) if isinstance(reply, Failure) else None
        if found is None:
            return None
        word, slot, host, port = found.groups()
        host = self._hosts.get(f"{host}:{port}", host)
        target = self.target._replace(host=host or self.target.host, port=int(port), unix_path="")
        return _Redirection(int(slot), target, needs_asking=word == "ASK")

    def _request(self, words: list[bytes]) -> Reply:
        client = self.connect()
        reply = client.request(*words)
        while isinstance(reply, Push) and not words[0].lower().endswith(b"subscribe"):
            self._print(reply, self._show)  # a message that came before the reply
            reply = client.read()
        return reply

    def _follow(self, reply: Reply) -> bool:
        """Follow a MOVED or ASK redirection, and return whether there was one to follow.

        Redirections inside a transaction are not followed: the other node would run its commands
        one by one, without MULTI.
        """
        redirection = self._redirection(reply)
        if redirection is None or self._in_transaction:
            return False
        self._move_to(redirection.target)
        if self._show is pretty:
            place = f"slot [{redirection.slot}] located at {self.target.name}"
            print(f"-> Redirected to {place}", flush=True)
        if redirection.needs_asking:
            self._request([b"ASKING"])
        return True

    def _print(self, reply: Reply, show: Callable[[Reply], bytes]) -> None:
        failed = self._errors_fail and isinstance(reply, Failure)
        file = sys.stderr.buffer if failed else sys.stdout.buffer
        file.write(show(reply) + b"\n")
        file.flush()

    def _track_state(self, words: list[bytes], reply: Reply) -> None:
        """Track the selected database and the MULTI state, for the prompt and for reconnecting."""
        name = words[0].lower()
        if name == b"select" and isinstance(reply, Status):
            self.database = words[1].decode()
        elif name == b"multi" and isinstance(reply, Status):
            self._in_transaction = True
            self._database_before = self.database
        elif name == b"reset" and isinstance(reply, Status):
            self._in_transaction = False
            self.database = "0"
        elif name in (b"exec", b"discard") and self._in_transaction:
            self._in_transaction = False
            if not isinstance(reply, list):  # nothing was executed
                self.database = self._database_before


def is_quit(line: bytes) -> bool:
    """Return whether a line of input ends the session. As in redis-cli, its first word decides."""
    try:
        words = split_args(line)
    except ValueError:
        return False
    return bool(words) and words[0].lower() in (b"quit", b"exit")


def _as_text(reply: Reply) -> bytes:
    """Format a human-readable reply, such as INFO's, unquoted and without its final newline."""
    return raw(reply).removesuffix(b"\n")
