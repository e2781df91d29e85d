"""Performs each kind of step on the machines, and tells the model what to expect of it."""

from dataclasses import replace

from pyredis.protocol.client.replies import NO_ANSWER, Failure
from tests.soak.restarts import files as folder
from tests.soak.restarts.files import EMPTY, SNAPSHOT, Data
from tests.soak.restarts.habits import Habits
from tests.soak.restarts.machines import GUEST, Machines
from tests.soak.restarts.model import FSYNC_S, Journal, Pair, Server, exactly
from tests.soak.restarts.rules import Rule, ViolationError
from tests.soak.restarts.steps import AS_REDIS, FILE_VERBS, SETTINGS, Step
from tests.soak.restarts.waivers import Waiver


def read_data(machines: Machines, name: str) -> Data:
    """Return what a server serves. Raises ViolationError."""
    reply = keys = machines.ask(name, "KEYS", "*")
    if isinstance(keys, list) and keys:
        reply = machines.ask(name, "MGET", *keys)
    if not isinstance(reply, list):
        raise ViolationError(Rule.REFUSED, f"{name} answers a read with {reply}")
    return folder.as_data(dict(zip(keys, map(int, reply), strict=True)))


class Acts:
    """Has a method for each verb of a step."""

    def __init__(self, machines: Machines, pair: Pair) -> None:
        self.machines = machines
        self.pair = pair
        self._keys = 0
        self._habits = Habits(machines, pair)

    def perform(self, step: Step, server: Server) -> None:
        """Do what a step says, without waiting for its effects. Raises ViolationError."""
        if step.verb in FILE_VERBS:
            getattr(self._habits, step.verb)(server, *step.words)
        else:
            getattr(self, f"_{step.verb}")(server, *step.words)

    def applies(self, step: Step, server: Server) -> bool:
        """Return whether a step makes sense now."""
        replica = self.pair.replica
        match step.verb:
            case "start":
                return not server.is_up
            case "restore" | "remove" | "move" | "chown" | "chmod":
                needs_stop = step.verb == "move" or {"aof", "folder", "overlay"} & {*step.words}
                is_possible = step.verb != "restore" or self._habits.copy
                is_hindered = (needs_stop and server.is_up) or server.is_full
                return bool(is_possible) and not is_hindered and not server.is_away
            case "guest":
                is_locked = server.saves and "no-protection" not in server.settings
                is_calm = (
                    server.is_up and not server.was_full and server.journal is not Journal.PAUSED
                )
                return is_calm and (is_locked or self.machines.is_redis)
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
        if server.was_full or self.pair.may_fail_to_sync:  # Otherwise a rewrite is running.
            self.pair.waivers[Waiver.REFUSED] += 1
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
        self.pair.replica.must_keep -= self.pair.deleted  # It may get this command later.
        for flushed in (server, self.pair.replica) if self.pair.is_linked else (server,):
            flushed.must_keep = EMPTY
            may_exit = flushed is not server and flushed.may_refuse  # So does Redis' replica.
            if flushed.saves and self.machines.is_up(server.name) and not may_exit:
                self._expect_save(flushed, EMPTY)
            elif flushed.saves:
                flushed.snapshots.add(EMPTY)
            elif "no-protection" not in flushed.settings:
                is_certain = self.machines.is_up(flushed.name) and not flushed.is_full
                flushed.end_ignored_journal(is_certain=is_certain)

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
        if is_done or is_on or word != "aof":  # After a crash, an AOF is judged as one that was on.
            server.settings ^= {word}
        if word == "aof":
            server.aofs.add(server.data)
            server.may_refuse |= server.was_full
            server.switched_off = (
                () if is_on else folder.aof_parts(self.machines.files(server.name))
            )
            self.pair.switches.perhaps.setdefault(server.switched_off, set())
        if SNAPSHOT not in server.files:  # A journal needs a snapshot to continue.
            server.snapshots |= {EMPTY, server.data}
        if is_done or not is_on:
            had_journal = server.journal is not Journal.NO
            server.follow_settings()
            if had_journal and server.journal is Journal.NO:
                server.past = replace(server.past, unsaved={})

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
        if SNAPSHOT not in server.files and server.journal is not Journal.NO:
            server.snapshots.add(EMPTY)  # A journal needs a snapshot to continue.
        self.machines.start(server.name, directives)

    def _guest(self, server: Server) -> None:
        """Expect of a second server in the folder that it starts as on Redis, and harms nobody."""
        machines, expected = self.machines, folder.snapshot_data(server.files) or EMPTY
        for _ in range(2):
            machines.start_guest(server.name)
            if not machines.is_up(GUEST):
                raise ViolationError(Rule.REFUSED, "a second server in the folder does not start")
            if (data := read_data(machines, GUEST)) != expected:
                raise ViolationError(Rule.ACT, f"a second server serves {sorted(data)}")
            if "visit" not in data:
                machines.ask(GUEST, "INCR", "visit")
            machines.kill(GUEST)
            if not machines.is_redis:
                expected |= {"visit"}
        port = str(machines.address(GUEST)[1])
        machines.remove(server.name, [path for path in machines.files(server.name) if port in path])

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
                server.past = replace(server.past, gap=None)
