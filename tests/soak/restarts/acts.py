"""Performs each kind of step on the machines, and tells the model what to expect of it."""

from dataclasses import replace
from typing import Protocol

from pyredis.protocol.client.replies import NO_ANSWER, Failure, Reply
from tests.soak.restarts import files as folder
from tests.soak.restarts.files import AOF, EMPTY, JOURNAL, SNAPSHOT, Data, Files
from tests.soak.restarts.model import FSYNC_S, Gap, Journal, Pair, Past, Server, exactly
from tests.soak.restarts.rules import Rule, ViolationError
from tests.soak.restarts.steps import AS_REDIS, SETTINGS, Step

_PARTS = {
    "snapshot": lambda name: name == SNAPSHOT,
    "journal": lambda name: name.startswith(JOURNAL),
    "dumps": lambda name: name.startswith(SNAPSHOT),
    "aof": lambda name: name.startswith(AOF),
    "folder": lambda name: True,
    "overlay": lambda name: True,
}


class Machines(Protocol):
    """Two machines, each with a folder and at most one server process.

    ``ask`` returns ``NO_ANSWER`` if the process ends first. ``has_crashed`` ends ``crash_at``.
    """

    is_redis: bool
    now_s: float

    def start(self, name: str, directives: dict[str, str]) -> None: ...
    def is_up(self, name: str) -> bool: ...
    def address(self, name: str) -> tuple[str, int]: ...
    def ask(self, name: str, *words: str | bytes | int) -> Reply: ...
    def wait(self, duration_s: float) -> None: ...
    def kill(self, name: str) -> None: ...
    def cut(self, name: str) -> None: ...
    def crash_at(self, name: str, operation: int, *, is_cut: bool) -> None: ...
    def has_crashed(self, name: str) -> bool: ...
    def suspend(self, name: str, *, is_suspended: bool) -> None: ...
    def fill(self, name: str, *, is_full: bool) -> None: ...
    def files(self, name: str) -> Files: ...
    def put(self, name: str, files: Files) -> None: ...
    def log(self, name: str) -> str: ...
    def close(self) -> None: ...


class Acts:
    """Has a method for each verb of a step."""

    def __init__(self, machines: Machines, pair: Pair) -> None:
        self.machines = machines
        self.pair = pair
        self._keys = 0
        self._copy: tuple[Files, Past] | None = None  # the latest backup

    def perform(self, step: Step, server: Server) -> None:
        """Do what a step says, without waiting for its effects. Raises ViolationError."""
        getattr(self, f"_{step.verb}")(server, *step.words)

    def applies(self, step: Step, server: Server) -> bool:
        """Return whether a step makes sense now."""
        replica = self.pair.replica
        match step.verb:
            case "start":
                return not server.is_up
            case "restore" | "remove":
                is_free = not server.is_up or step.words == ("snapshot",)
                return (
                    is_free and not server.is_full and (step.verb == "remove" or bool(self._copy))
                )
            case "away" | "back":
                return replica.is_up and replica.is_away == (step.verb == "back")
            case "failover":
                return not replica.is_away and bool(replica.served)
            case "kill":
                return server.is_up
            case "cut" | "crash" | "fill" | "free" | "backup" | "wait":
                return True
            case "delete":
                return server.is_up and bool(server.data)
        return server.is_up and not server.is_away

    # Clients

    def _command(self, server: Server, *words: str, may_fail: bool = False) -> bool:
        """Send a command. Return whether it may have been executed."""
        reply = self.machines.ask(server.name, *words)
        if reply is NO_ANSWER or not isinstance(reply, Failure):
            return True
        may_fail |= server.may_refuse and reply.startswith("MISCONF")
        may_fail |= self.pair.may_fail_to_sync and "already in progress" in reply
        if not may_fail:
            raise ViolationError(Rule.REFUSED, f"{server.name} answers {words[0]} with {reply}")
        return False

    def _change(self, server: Server, data: Data, *words: str) -> bool:
        old = server.data
        if not self._command(server, *words):
            return False
        self.pair.earlier[data] |= self.pair.earlier[old] | {old}
        self.pair.deleted |= old - data  # A client has asked for that, even if it gets no reply.
        if not self.machines.is_up(server.name):
            server.outcomes = exactly(old, data)
            return True
        server.outcomes = exactly(data)
        if server.journal is Journal.NO:
            server.forget(old - data)
        self.pair.has_lost_writes |= server.past.gap is not None
        server.past = replace(server.past, gap=None)
        self.pair.owed = {}
        self.pair.is_in_step &= self.pair.is_linked
        return True

    def _write(self, server: Server) -> None:
        self._keys += 1
        key = f"key{self._keys:02}"
        self._change(server, server.data | {key}, "INCR", key)

    def _delete(self, server: Server, which: str) -> None:
        key = (min if which == "oldest" else max)(server.data)
        self._change(server, server.data - {key}, "DEL", key)

    def _flush(self, server: Server) -> None:
        if not self._change(server, EMPTY, "FLUSHALL"):
            return
        if self.machines.is_up(server.name):
            server.past = replace(server.past, is_lost=False)
        for each in (server, self.pair.replica) if self.pair.is_linked else (server,):
            each.must_keep = EMPTY
            if each.saves and self.machines.is_up(server.name):
                self._expect_save(each, EMPTY)
            elif each.saves:
                each.snapshots.add(EMPTY)

    def _expect_save(self, server: Server, data: Data) -> None:
        if server.is_full or not self.machines.is_up(server.name):
            server.snapshots.add(data)
            server.may_refuse = True
        else:
            server.snapshots = {data}

    def _save(self, server: Server) -> None:
        if self._command(server, "SAVE", may_fail=server.is_full):
            self._expect_save(server, server.data)
        server.may_refuse |= server.is_full

    def _bgsave(self, server: Server, busy: str = "") -> None:
        is_rewriting = server.has_aof and (server.was_full or "rewrites" in server.settings)
        if self._command(server, "BGSAVE", may_fail=is_rewriting):
            self._expect_save(server, server.data)
            if busy and server is self.pair.primary and self.machines.is_up(server.name):
                self._write(server)

    def _rewrite(self, server: Server) -> None:
        if self._command(
            server, "BGREWRITEAOF", may_fail=server.was_full or "rewrites" in server.settings
        ):
            server.aofs.add(server.data)

    def _set(self, server: Server, word: str, *, is_on: bool = True) -> None:
        directive, on, off = SETTINGS[word]
        if (word in server.settings) == is_on:
            return
        if not self._command(
            server, "CONFIG", "SET", directive, on if is_on else off, may_fail=server.was_full
        ):
            return
        is_done = self.machines.is_up(server.name)
        if is_done or is_on:  # After a crash, an AOF is judged as one that was on.
            server.settings ^= {word}
        if word == "aof":
            server.aofs.add(server.data)
            server.has_whole_aof = False
            server.may_refuse |= server.was_full
            server.switched_off = (
                () if is_on else folder.aof_parts(self.machines.files(server.name))
            )
            self.pair.switches.perhaps.setdefault(server.switched_off, set())
        if word == "no-save" and is_on and is_done:
            if server.journal is Journal.YES:
                server.past = replace(server.past, unsaved=())
            server.journal, server.began_journal = Journal.NO, False
            server.past = server.past.without_promise()
        elif not is_on and server.journal is Journal.NO and "no-journal" not in server.settings:
            server.journal = Journal.PERHAPS

    def _unset(self, server: Server, word: str) -> None:
        self._set(server, word, is_on=False)

    # Processes and machines

    def _start(self, server: Server, *words: str) -> None:
        directives = {SETTINGS[word][0]: SETTINGS[word][1] for word in words}
        settings = frozenset(words)
        if self.machines.is_redis:
            directives = {SETTINGS[word][0]: SETTINGS[word][1] for word in settings - AS_REDIS}
            settings |= AS_REDIS
        if server is self.pair.replica:
            directives["replicaof"] = "{} {}".format(*self.machines.address(self.pair.primary.name))
        before, is_same = server.data, not server.served or settings == server.settings
        server.start(settings, self.pair.switches)
        self.pair.is_routine &= is_same and list(server.outcomes) == [before]
        # A replica offers nothing after a restart without persistence. And if its keys were the
        # same at an earlier time, they do not show whether it still has every write.
        is_unsure = not (server.saves or server.has_aof) or before in self.pair.earlier[before]
        if "no-guard" in settings or (is_unsure and server is self.pair.replica) or not is_same:
            self.pair.release()
        if server.has_aof and any(b"FLUSHALL" in part for part in folder.aof_parts(server.files)):
            server.snapshots.add(EMPTY)  # Redis saves even if it only replays that command.
        self.machines.start(server.name, directives)

    def _stop(self, server: Server) -> None:
        self._command(server, "SHUTDOWN", may_fail=server.was_full)
        if server.saves:
            server.snapshots.add(server.data)
            server.may_refuse |= server.is_full

    def _nosave(self, server: Server) -> None:
        self._command(server, "SHUTDOWN", "NOSAVE")

    def _kill(self, server: Server) -> None:
        self.machines.kill(server.name)

    def _cut(self, server: Server) -> None:
        self.machines.cut(server.name)
        server.boots += not server.is_up

    def _fill(self, server: Server) -> None:
        self.machines.fill(server.name, is_full=True)
        server.fill()

    def _free(self, server: Server) -> None:
        self.machines.fill(server.name, is_full=False)
        server.is_full = False

    def _wait(self, _: Server) -> None:
        self.machines.wait(FSYNC_S + 0.1)

    def _away(self, _: Server) -> None:
        self.machines.suspend(self.pair.replica.name, is_suspended=True)
        self.pair.replica.is_away, self.pair.replica.away_s = True, self.machines.now_s
        if self.pair.primary.is_up:
            self._command(self.pair.primary, "CLIENT", "KILL", "TYPE", "replica")

    def _back(self, _: Server) -> None:
        replica = self.pair.replica
        self.machines.suspend(replica.name, is_suspended=False)
        replica.is_away = False
        absence_s = self.machines.now_s - replica.away_s  # in which it could not call fsync
        replica.served = [(time_s + absence_s, data) for time_s, data in replica.served]

    def _failover(self, _: Server) -> None:
        self.pair.is_routine &= self.pair.is_linked
        self.pair.primary, self.pair.replica = self.pair.replica, self.pair.primary
        self.pair.is_linked = False
        self.pair.release()
        targets = ("NO", "ONE"), map(str, self.machines.address(self.pair.primary.name))
        for server, target in zip((self.pair.primary, self.pair.replica), targets, strict=True):
            server.must_keep -= self.pair.deleted
            if server.is_up:
                self._command(server, "REPLICAOF", *target)
            if self.machines.is_up(server.name):
                server.past = replace(server.past, gap=None, is_lost=False)

    # Files

    def _backup(self, server: Server) -> None:
        past = server.crashed(server.files, None) if server.is_up else server.past
        self._copy = server.files, past

    def _restore(self, server: Server, part: str) -> None:
        assert self._copy
        files, past = self._copy
        copied = {name: data for name, data in files.items() if _PARTS[part](name)}
        if not copied:
            return
        own = server.past
        if part == "folder":
            is_known = any(name.startswith((SNAPSHOT, AOF, "replication-")) for name in files)
            server.past = replace(past, is_lost=past.is_lost or not is_known)
        elif part == "overlay":
            server.past = Past(
                own.without_promise().unsaved + past.unsaved,
                own.bases | past.bases,
                own.crashed_on | past.crashed_on,
                Gap.BARE if Gap.BARE in (own.gap, past.gap) else own.gap or past.gap,
            )
        left = {n: d for n, d in server.files.items() if part == "overlay" or not _PARTS[part](n)}
        self._put(server, left | copied, part)

    def _remove(self, server: Server, part: str) -> None:
        if part == "folder":
            server.past = Past(is_lost=True)
        elif part in ("journal", "dumps"):
            server.past = replace(server.past, unsaved=())
        if server.past.log == ("journal" if part == "dumps" else part) and not server.past.gap:
            server.past = replace(server.past, crashed_on=frozenset(), lacks_log=True)
        self._put(server, {n: d for n, d in server.files.items() if not _PARTS[part](n)}, part)

    def _put(self, server: Server, files: Files, part: str) -> None:
        if part in ("snapshot", "overlay"):
            server.past = replace(server.past, is_reset=True)
        if files != server.files:
            server.past = replace(server.past, has_act=True)
            if files or server is self.pair.replica:
                self.pair.release()
            self.machines.put(server.name, files)
        server.files, server.must_keep, server.interrupted = files, EMPTY, None
        server.snapshots = {folder.snapshot_data(files)}
        server.aofs = {folder.aof_data(files)}
