"""Plays a sequence, and after each step compares the servers' replies and files with the model."""

from collections.abc import Iterable
from dataclasses import replace

from pyredis.protocol.client.info import parse_info
from tests.soak.restarts import files as folder
from tests.soak.restarts.acts import Acts, read_data
from tests.soak.restarts.files import AOF, EMPTY, SNAPSHOT, Data, Files
from tests.soak.restarts.habits import read_folder
from tests.soak.restarts.machines import Machines
from tests.soak.restarts.model import (
    Journal,
    Listing,
    Outcomes,
    Pair,
    Past,
    Server,
    exactly,
    merged,
)
from tests.soak.restarts.rules import Rule, ViolationError
from tests.soak.restarts.steps import AS_REDIS, FILE_VERBS, Step
from tests.soak.restarts.waivers import Waiver

_SETTLE_S = 30
_FAILING_SYNC_S = 3  # With a full disk, a replica may never synchronize.
_BUSY = ("loading", "rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled")
_NOT_ROUTINE = ("nosave", "kill", "cut", "crash", "fill", "restore", "remove", "guest")
_SWITCHES = (("set", "no-save"), ("unset", "no-save"))
NOT_BY_A_SERVER = (*FILE_VERBS, "guest", "kill", "cut", "crash", "fill", "away")
"""The verbs during which no server can crash at a disk operation."""


def show_data(several: Iterable[Data | None]) -> str:
    return " or ".join(sorted("none" if d is None else f"[{' '.join(sorted(d))}]" for d in several))


class Judge:
    """The judge of one sequence."""

    def __init__(self, machines: Machines) -> None:
        self.machines = machines
        self.pair = Pair()
        self.crashes = 0  # that ``crash`` steps have caused
        self._acts = Acts(machines, self.pair)
        self._crash: Step | None = None  # for the next step

    def play(self, step: Step) -> bool:
        """Perform a step, or return False if it is skipped. Raises ViolationError."""
        pair = self.pair
        server = pair.servers.get(step.server, pair.primary)
        crash, self._crash = self._crash, None
        if not self._acts.applies(step, server):
            return False
        pair.is_routine &= step.verb not in _NOT_ROUTINE
        if step.verb == "crash":
            self._crash = step
            return True
        for member in pair.servers.values():
            member.snapshots = {folder.snapshot_data(member.files)}
            member.aofs = {folder.aof_data(member.files)}
        if crash and step.verb not in NOT_BY_A_SERVER:
            how, operation = crash.words
            self.machines.crash_at(crash.server, int(operation), is_cut=how == "cut")
        self._acts.perform(step, server)
        is_linked = self._settle()
        ends = {server.name: step.verb}
        if crash and self.machines.has_crashed(crash.server):
            self.crashes += 1
            ends[crash.server] = f"crash {crash.words[0]}"
        self._judge_data(is_linked=is_linked)
        for member in pair.servers.values():
            self._judge_folder(member, step, ends.get(member.name, ""))
        if step.verb == "flush" and server.is_up and not server.data:
            for flushed in (server, pair.replica) if pair.is_linked else (server,):
                _judge_flush(flushed)
        pair.is_linked = is_linked
        return True

    def _settle(self) -> bool:
        """Wait until nothing is under way. Return whether the replica follows the primary."""
        pair, machines = self.pair, self.machines
        primary, replica = pair.primary, pair.replica
        start_s, pause_s = machines.now_s, 0.003
        while True:
            machines.wait(pause_s)
            present = [s for s in (primary, replica) if machines.is_up(s.name) and not s.is_away]
            infos = [self._info(server) for server in present]
            busy = [
                f"{server.name} shows {flag}"
                for server, info in zip(present, infos, strict=True)
                for flag in (_BUSY[:-1] if server.was_full else _BUSY)
                if info.get(flag) != "0"
            ]
            if any(info.get("journal_status") == "rewriting" for info in infos):
                busy.append("a journal is being rewritten")
            waited_s = machines.now_s - start_s
            if not busy and (len(infos) < 2 or _is_linked(*infos)):
                return len(infos) == 2
            is_loading = any(info.get("loading") != "0" for info in infos)
            if pair.may_fail_to_sync and not is_loading and waited_s > _FAILING_SYNC_S:
                pair.waivers[Waiver.REFUSED] += 1
                return False
            if waited_s > _SETTLE_S:
                problem = ", ".join(busy) or "the replica does not follow"
                raise ViolationError(Rule.REFUSED, f"{problem} after {_SETTLE_S} s")
            pause_s = min(0.03 + waited_s / 2, 1)

    def _info(self, server: Server) -> dict[str, str]:
        reply = self.machines.ask(server.name, "INFO", "persistence", "replication")
        return parse_info(reply) if isinstance(reply, bytes) else {}

    # What the servers serve

    def _judge_data(self, *, is_linked: bool) -> None:
        pair = self.pair
        primary, replica = pair.primary, pair.replica
        have_met = primary.is_up and replica.is_up and not replica.is_away
        if have_met and not pair.is_linked:
            self._offer_replica()
        self._judge_served(primary)
        own = replica.outcomes
        if have_met:
            self._offer_primary(is_linked=is_linked)
        self._judge_served(replica)
        if not is_linked or pair.is_linked:
            return
        lost = frozenset.intersection(*own) - primary.data - pair.deleted
        replica.must_keep |= lost
        if lost and pair.has_lost_writes and "no-guard" not in primary.settings:
            self.pair.waivers[Waiver.LATE_REPLICA] += 1
        for server in (primary, replica):
            server.past = replace(server.past, gap=None, has_act=False)
        pair.owed, pair.has_lost_writes = {}, False
        pair.is_in_step = not primary.was_full

    def _offer_replica(self) -> None:
        """Add the replica's data to the primary's outcomes, if it may or must be taken back."""
        pair = self.pair
        primary, past, offered = pair.primary, pair.primary.past, pair.replica.outcomes
        if "no-guard" in primary.settings or not past.gap:
            return
        own = primary.outcomes
        taken: Outcomes = {}
        for data in offered:
            if EMPTY not in own and pair.earlier[data].isdisjoint(own):
                continue
            if past.has_act:
                taken[data] = past.gap
            else:
                has_returned = data & pair.deleted and data not in pair.owed
                taken[data] = Waiver.MISSED_DELETION if has_returned else None
        primary.outcomes = merged(own, taken)
        primary.snapshots.update(taken)
        are_up = all(map(self.machines.is_up, pair.servers))
        if not past.has_act and are_up and offered.keys() <= pair.owed.keys():
            primary.outcomes = {data: taken.get(data) for data in pair.owed}

    def _offer_primary(self, *, is_linked: bool) -> None:
        """Expect of the replica what it has got from the primary, or may have got."""
        pair = self.pair
        primary, replica = pair.primary, pair.replica
        own, new = replica.outcomes, exactly(*primary.outcomes)
        passed = [data for old in own for end in new for data in pair.between(old, end)]
        if pair.is_linked:
            passed = []
        else:
            replica.snapshots.update(new, passed)  # by a full sync, or a FLUSHALL that it missed
            if "disk-sync" in primary.settings:
                primary.snapshots.update(new)
            if "diskless-load" in replica.settings:
                replica.pause_journal()
        if is_linked:
            steps = own if not replica.served and not pair.is_linked else ()
            replica.passed = [*steps, *passed]
        replica.outcomes = new if is_linked else merged(own, exactly(*passed), new)

    def _judge_served(self, server: Server) -> None:
        if server.is_away or not self.machines.is_up(server.name):
            return
        data = read_data(self.machines, server.name)
        if data not in server.outcomes:
            rule = Rule.ACT if server.past.has_act else Rule.CRASH
            if data.difference(*server.outcomes) & self.pair.deleted:
                rule = Rule.RETURNED
            served, expected = show_data([data]), show_data(server.outcomes)
            raise ViolationError(rule, f"{server.name} serves {served}, not {expected}")
        if waiver := server.outcomes[data]:
            self.pair.waivers[waiver] += 1
        if not server.served:
            unserved = server.on_redis() - data - self.pair.deleted  # Redis would serve these.
            server.must_keep = unserved or server.must_keep
        server.observe(data, self.machines.now_s)

    # What their folders hold

    def _judge_folder(self, server: Server, step: Step, end: str) -> None:
        """Judge a server's files. ``end`` is what has ended its process, if that has ended."""
        files, listing = read_folder(self.machines, server.name)
        has_ended = server.is_up and not self.machines.is_up(server.name)
        cut_s = None
        if has_ended and end.endswith("cut"):
            cut_s = server.away_s if server.is_away else self.machines.now_s
        if has_ended and end == "stop" and server.saves:
            server.snapshots = {server.data}
        elif has_ended and end.startswith("crash"):
            server.snapshots.add(folder.snapshot_data(server.files))
        if server.was_full:
            server.aofs.update(data for _, data in server.served)
        if server.is_up and server.has_aof:
            # An AOF that a start or a sync is about to replace stays until it is replaced.
            is_sure = not server.was_full and not (has_ended and end.startswith("crash"))
            server.aofs = {*server.at_crash(cut_s), *(() if is_sure else server.aofs)}
        if has_ended and not server.served and end == "start":
            self._judge_failed_start(server, files)
        else:
            _expect(server, "snapshot", folder.snapshot_data(files), server.snapshots)
            _expect(server, "AOF", folder.aof_data(files), server.aofs)
            if has_ended:
                server.past = _past_after(server, (files, listing), step, end, cut_s)
                self._end(server, step, is_cut=cut_s is not None)
            elif server.is_up and listing != server.listing:
                server.note_save(files, listing)
            if step.verb not in ("set", "unset"):  # The journal's empty snapshot is no save.
                self._note_switch(server, files)
        server.files, server.listing = files, listing
        self._judge_kept(server)
        self._judge_copies(server)
        if server.is_up and not server.was_full and (names := folder.not_ignored(files)):
            raise ViolationError(Rule.IGNORED, f"{server.name} has {names}")

    def _judge_failed_start(self, server: Server, files: Files) -> None:
        if not (server.has_aof and (server.is_full or folder.is_aof_damaged(server.files))):
            raise ViolationError(Rule.REFUSED, f"{server.name} does not start")
        # A lock holds no data. On a full disk Redis, too, leaves the beginnings of an AOF.
        changed = {
            name
            for name, _ in files.items() ^ server.files.items()
            if ".lock" not in name and not (server.is_full and name.startswith(AOF))
        }
        if changed:
            detail = f"a failed start of {server.name} changes {sorted(changed)}"
            raise ViolationError(Rule.DESTROYED, detail)
        self.pair.waivers[Waiver.REFUSED] += 1
        server.is_up = False
        if server is self.pair.primary:
            self.pair.release()

    def _end(self, server: Server, step: Step, *, is_cut: bool) -> None:
        pair = self.pair
        if not server.served:
            server.interrupted = server.settings, server.outcomes
        if server is pair.primary:
            is_guarded = all("no-guard" not in member.settings for member in pair.servers.values())
            is_owed = pair.is_in_step and is_guarded and step.verb != "nosave"  # or a crash in it
            pair.owed = server.outcomes if is_owed else {}
            pair.is_in_step = False
        server.boots += is_cut
        server.is_up = server.is_away = False

    def _note_switch(self, server: Server, files: Files) -> None:
        snapshot, switches = files.get(SNAPSHOT), self.pair.switches
        if snapshot and snapshot != server.files.get(SNAPSHOT):
            for later in switches.perhaps.values():
                later.add(snapshot)
            if server.switched_off and not server.was_full:
                switches.surely.add((server.switched_off, snapshot))

    def _judge_kept(self, server: Server) -> None:
        files, keys = server.files, server.must_keep
        is_off = "no-protection" in server.settings
        if is_off or folder.has_keys(folder.foreign(files), keys):
            server.must_keep = EMPTY  # A later copy may take the place of this one.
        elif not folder.has_keys(files, keys):
            if server.persists and not server.was_full:
                detail = f"no file of {server.name} has {show_data([keys])}"
                raise ViolationError(Rule.DESTROYED, detail)
            self.pair.waivers[Waiver.NOT_KEPT] += 1
            server.must_keep = EMPTY

    def _judge_copies(self, server: Server) -> None:
        files, others = server.files, folder.foreign(server.files)
        if not self.pair.is_routine:
            return
        copies = [name for name, data in others.items() if b"key" in data or data[:5] == b"REDIS"]
        if not server.is_up and not self.pair.replica.served:
            copies = [name for name in files if name != SNAPSHOT and not name.startswith(AOF)]
        primary = self.pair.primary
        if copies and server is not primary and primary.settings >= AS_REDIS | {"aof"}:
            self.pair.waivers[Waiver.REDIS_PRIMARY] += 1
            self.pair.is_routine = False
        elif copies:
            raise ViolationError(Rule.COPIES, f"{server.name} has {copies}")


def _past_after(
    server: Server, left: tuple[Files, Listing], step: Step, end: str, cut_s: float | None
) -> Past:
    """Return the past of a folder whose server has ended. Raises ViolationError."""
    files, listing = left
    if end in ("stop", "nosave"):
        return server.stopped(listing, is_nosave=end == "nosave")
    if not (end.startswith(("kill", "cut", "crash")) or server.may_refuse):
        raise ViolationError(Rule.REFUSED, f"{server.name} exits")
    past = server.crashed(files, listing, cut_s)
    ends_journal_at_start = not server.served and server.persists and server.journal is Journal.NO
    is_switching = step.verb == "nosave" or (step.verb, *step.words) in _SWITCHES
    if ends_journal_at_start or (is_switching and end.startswith("crash")):
        return past.waived(Waiver.SWITCHING, files)
    return past


def _judge_flush(server: Server) -> None:
    """Demand that only those files still have keys in which Redis would leave them too."""
    if not server.is_up or server.was_full or not server.persists:
        return
    if "no-protection" in server.settings:
        return
    files = server.files if server.saves else folder.foreign(server.files)
    if names := [name for name in folder.with_data(files) if not name.startswith((AOF, "temp-"))]:
        raise ViolationError(Rule.FLUSHED, f"{server.name} has keys in {names}")


def _expect(server: Server, what: str, found: Data | None, allowed: set[Data | None]) -> None:
    if found not in allowed:
        detail = f"the {what} of {server.name} has {show_data([found])}, not {show_data(allowed)}"
        raise ViolationError(Rule.DESTROYED, detail)


def _is_linked(primary: dict[str, str], replica: dict[str, str]) -> bool:
    return (
        replica.get("master_link_status") == "up"
        and any("state=online" in value for value in primary.values())
        and all(primary[name] == replica[name] for name in ("master_replid", "master_repl_offset"))
    )
