"""The driver: connects Raft's state machine to the engine, the disk and the peers.

The leader runs a command at once, as any server does. At the end of the batch:

1. The effects of all its commands become one entry of the log (``dataset.py``).
2. The batch's output is held (``engine/held_output.py``).
3. The log is synced (``storage.py``), and only then are requests sent (``links.py``).

The output leaves when the entry is committed, and a majority has answered a request that was sent
after the batch. If the leader is deposed first, it closes these clients, who thus learn that the
outcome is unknown (``clients.py``).

Running first and logging the effects is the design of Amazon MemoryDB (Taleb and others, 2024).
"""

from itertools import count
from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces import machine as net
from pyredis.base.quorum import epoch_limit
from pyredis.base.timers import NEVER
from pyredis.engine.gates import GateOrder
from pyredis.engine.held_output import HeldOutput
from pyredis.engine.hooks import BeforeReplyOrder
from pyredis.engine.state_machine_component import StateMachineComponent
from pyredis.protocol.resp import Error
from pyredis.raft import actions, rules
from pyredis.raft.extensions.forks import ForkError, ForkGuard, Lineage
from pyredis.raft.extensions.recovery import Phase
from pyredis.raft.machine import Machine, UnavailableError
from pyredis.raft.messages import AppendEntries, InstallSnapshot, PreVote, RequestVote
from pyredis.raft.server.admission import Admission, only_raft
from pyredis.raft.server.clients import FormerClients
from pyredis.raft.server.dataset import ID_LENGTH, Dataset, Effects
from pyredis.raft.server.keepalive import LongRequests
from pyredis.raft.server.links import Link, host_and_port
from pyredis.raft.server.storage import Metadata, Storage

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.base.log_levels import LogLevel
    from pyredis.engine.sessions.session import Session
    from pyredis.node.node import DataNode
    from pyredis.raft.messages import Reply, Request

_PAUSE: Final = "raft"
_FOREVER_MS: Final = 1 << 62
_TAIL_DIVISOR: Final = 8  # Each member keeps a tail of raft-log-max-size, divided by this.
_LOG_LEVELS: Final[dict[type[net.Decision], LogLevel]] = {
    actions.EntriesRefused: "verbose",
    actions.PreVoteRefused: "verbose",
    actions.RollbackNoticed: "warning",
    actions.VoteSuspended: "warning",
}
_FORK_ADVICE: Final = (
    "Probably some member has had an earlier copy of its folder, or a cut log. This member's files "
    "are kept, and may hold acknowledged writes that the group has lost; 'pyredis restore' creates "
    "a separate group from them. To rejoin, move them away and start this member with an empty dir."
)


class Service(StateMachineComponent):
    """The Raft component of a server."""

    def __init__(self, node: DataNode, storage: Storage, me: str, kind: type[rules.Raft]) -> None:
        """Start as a follower. ``kind`` is the class with the rules."""
        engine, config = node.engine, node.engine.config
        super().__init__(engine)
        peers = [member for member in config.raft_nodes if member != me]
        self.raft = kind(
            me,
            peers,
            config.raft_election_timeout,
            engine.rng,
            storage.current_term,
            storage.voted_for,
            storage.log,
        )
        log, metadata = storage.log, storage.metadata
        self.raft.commit_index = max(log.snapshot_index, min(metadata.commit_index, log.last_index))
        self.machine = Machine(self.raft, storage, metadata.is_recovered, engine.monotonic_ms)
        self.storage = storage
        self._forks = ForkGuard(self.raft, storage.lineages)
        self.dataset = Dataset(node.saver, node.loader, storage)
        self.effects = Effects(engine)
        self.output = HeldOutput(engine)
        self.links = {
            peer: Link(engine, self.machine, storage.lineages, peer, self.link_actions)
            for peer in peers
        }
        interval_ms = self.machine.heartbeat_interval_ms
        self.long_requests = LongRequests(engine, interval_ms, self._await_request)
        self.former_clients = FormerClients(engine)
        self.machine.transfer.can_serve = self.dataset.is_current
        self.group_id = metadata.group_id
        self.is_started = False
        self.is_serving = False  # This member leads, and has applied all entries of earlier terms.
        # This member leads or hands over, and commands that use the data must wait.
        self.is_paused = False
        self.on_leader_change: list[Callable[[], None]] = []
        self._node = node
        self._link_numbers = count(1).__next__
        self._leading_term = 0  # the state machine's ``leading_term`` at the last ``finish_step``
        self._leader_id: str | None = None  # the state machine's leader at that time
        self._opening_index = 0  # the index of this leader's first entry
        self._own_commit_index = 0  # the last index that this member has committed as the leader
        self._is_settling = False  # see ``settle``
        self._must_rebuild = False  # The data must be rebuilt once the running script has ended.
        self._disk_retry_ms = 0
        self._batch_gap_max_ms = 2 * interval_ms  # A longer time between two batches is a stall.
        self._next_batch_ms = NEVER
        self.handlers |= {actions.Send: self._send, actions.Save: storage.add}
        self.effects.set_role(is_primary=False)
        engine.ks.replays_exactly = True
        engine.set_gate(GateOrder.REDIRECT, Admission(self), wanted=True)

    def start(self) -> None:
        """Begin to load the data and to talk to the peers."""
        self.is_started = True
        if torn_bytes := self.storage.torn_bytes:
            cause = "That is harmless after a crash or a power cut; otherwise the disk is damaged."
            self.engine.log("warning", f"Raft: the log ends with {torn_bytes} bad bytes. {cause}")
        self.storage.prepare()
        self.dataset.rebuild()
        self.schedule()
        self.engine.before_reply.set(BeforeReplyOrder.AOF, self._end_batch, wanted=True)
        self.engine.on_batch_start.append(self._notice_stall)
        self.engine.cron_jobs.append(self._trim_tail)
        self.engine.cron_jobs.append(self.dataset.scrub)
        self.engine.jobs.on_exit.append(self._on_exit)

    # Steps of the state machine

    def on_request(self, group_id: str, request: Request, lineage: Lineage = ()) -> Reply:
        """Return the reply to a peer's request, which is sent after the sync. Raises Error."""
        self.check_group(group_id)
        if getattr(request, "term", 0) > epoch_limit(self.raft.current_term):
            raise Error("ERR that term would leave too few for later elections")
        if self.storage.error:
            raise Error(f"MISCONF this member cannot write its log: {self.storage.error}")
        if lineage:
            self._check_lineage(request, lineage)
        try:
            reply = self.machine.on_request(self.engine.monotonic_ms, request)
        except UnavailableError as error:
            raise Error(f"TRYAGAIN {error}") from None
        except OSError as error:
            raise Error(f"MISCONF this member cannot store a snapshot: {error.strerror}") from None
        finally:
            self.finish_step()
        if not self.group_id and self.raft.commit_index:
            self.group_id = group_id
        return reply

    def _check_lineage(self, request: Request, lineage: Lineage) -> None:
        """Raise Error if the sender's log has forked from this member's log.

        If the sender is the leader, also stop this member.
        """
        self.raft.now_ms = self.engine.monotonic_ms
        try:
            if isinstance(request, AppendEntries | InstallSnapshot):
                self._forks.check_leader(request, lineage)
            elif isinstance(request, PreVote | RequestVote):
                self._forks.check_candidate(request, lineage)
        except ForkError as error:
            if isinstance(request, AppendEntries | InstallSnapshot):
                reason = f"cannot follow {request.leader_id}, whose log {error}"
                self.dataset.stop(reason, _FORK_ADVICE)
            raise Error(f"ERR the logs have forked: the sender's {error}") from None

    def check_group(self, group_id: str) -> None:
        """Raise Error if a peer with this group ID belongs to another group."""
        if group_id and self.group_id and group_id != self.group_id:
            raise Error("ERR this member has the files of another group with the same addresses")

    def deliver(self, event: net.Event) -> None:
        """Handle an event on the connection to a peer."""
        assert not isinstance(event, net.Tick | net.Accepted)
        link = next((link for link in self.links.values() if link.number == event.link), None)
        if link is None:
            return
        if isinstance(event, net.Connected):
            link.on_connected(event.address)
        elif isinstance(event, net.Lost):
            link.close(event.reason)
        elif answered := link.on_received(event.data):
            (request, round_), reply = answered
            self.machine.on_reply(self.engine.monotonic_ms, link.peer, request, reply, round_)
            self.finish_step()
            self.engine.unblocker.ack_received = True  # Clients in WAIT are checked again.
        elif link.is_refused and not link.number and link.peer in self.machine.snapshots.sending:
            self.machine.snapshots.stop(link.peer)  # The next attempt uses the latest snapshot.

    def finish_step(self) -> None:
        """Perform the state machine's actions, and follow a change of its role."""
        taken = self.machine.take()
        for action in taken:
            if isinstance(action, net.Decision):
                level = _LOG_LEVELS.get(type(action), "notice")
                self.engine.log(level, f"Raft: this member {action}")
        self.perform(taken)
        is_same_term = self.machine.leading_term == self._leading_term
        if is_same_term and self._leading_term:
            self._own_commit_index = self.raft.commit_index
            if not self.group_id and self.raft.commit_index:
                self.group_id = self._first_committed_command().decode()
        elif not is_same_term or self.raft.leader_id != self._leader_id:
            self._change_leadership()

    def _first_committed_command(self) -> bytes:
        """Return the first committed command that is not empty, or b"" if there is none."""
        log = self.raft.log
        indexes = range(log.base_index + 1, self.raft.commit_index + 1)
        return next((log[index].command for index in indexes if log[index].command), b"")

    def _send(self, action: actions.Send) -> None:
        self.links[action.peer].send(action.request)

    # Slow peers, and stalls of this member: see ``extensions/timeouts.py``

    def on_sign_of_life(self, peer: str, term: int, role: rules.Role) -> None:
        """Note that a peer with this term and role is in a long batch."""
        self.links[peer].on_sign_of_life()
        if role is not rules.Role.FOLLOWER and term >= self.raft.current_term:
            self._await_request(peer)

    def _await_request(self, peer: str) -> None:
        self.raft.now_ms = self.engine.monotonic_ms
        self.machine.timeouts.await_request(peer)

    def _notice_stall(self) -> None:
        """Move all timers by the time for which a batch is overdue."""
        now_ms = self.engine.monotonic_ms
        stall_ms = now_ms - self._next_batch_ms
        self._next_batch_ms = now_ms + self._batch_gap_max_ms
        if stall_ms > 0:
            self._discount_stall(stall_ms)

    def _discount_stall(self, stall_ms: int) -> None:
        self.machine.timeouts.discount_stall(stall_ms)
        for link in self.links.values():
            link.discount_stall(stall_ms)

    def _trim_tail(self) -> None:
        self.machine.snapshots.trim_tail(
            self.machine.live_followers(),
            tail_bytes=self.engine.config.raft_log_max_size // _TAIL_DIVISOR,
            threshold_bytes=self.dataset.snapshot_threshold_bytes,
        )

    # Taking and leaving office

    def _change_leadership(self) -> None:
        has_led = bool(self._leading_term)
        self._leading_term = self.machine.leading_term
        self._leader_id = self.raft.leader_id
        if has_led:
            self._leave_office()
        if self.machine.leading_term:
            # Only an entry of its own term tells a leader which entries are committed (section 8 of
            # the paper). That entry also ensures that no command of the leader depends on an
            # entry that is lost later.
            self._opening_index = self.raft.log.last_index + 1
            self.machine.replicate(self.engine.monotonic_ms, self._opening_command())
            self._pause()
            self.finish_step()
        for callback in self.on_leader_change:
            callback()

    def _opening_command(self) -> bytes:
        """Return an ID that no other leader of this term would have; entry 1's is the group's."""
        if self._opening_index == 1:
            return b"%0*x" % (ID_LENGTH, self.engine.rng.getrandbits(4 * ID_LENGTH))
        return self.engine.run_id[:ID_LENGTH].encode()

    def _begin_serving(self) -> None:
        self.is_serving = True
        self.dataset.stop_applying()
        self.effects.set_role(is_primary=True)

    def _leave_office(self) -> None:
        """Answer or close the clients, and take back the effects that may not be committed."""
        engine = self.engine
        engine.close_unit()
        self.output.discard()
        self.former_clients.on_step_down()
        if not self._must_pause():
            self._resume()
        if not self.is_serving:
            return
        self.is_serving = False
        self.effects.set_role(is_primary=False)
        # A slow script goes on writing, so its effects can only be taken back after its end.
        self._must_rebuild = engine.ks.unit.depth > 0
        is_ahead = self.effects.seal() or self.dataset.applied_index > self._own_commit_index
        if is_ahead or self._must_rebuild:
            self.former_clients.close_affected()
        if is_ahead:
            self._take_back_effects()
        engine.tracking.flush()  # If this member is cut off, no invalidation will ever follow.

    def _take_back_effects(self) -> None:
        self.engine.log("notice", "Raft: building the data anew, without the uncommitted writes.")
        self.dataset.rebuild()

    def not_the_leader(self, session: Session) -> Error:
        """Return the error for a command that only the leader may run."""
        if self.raft.leader_id is None:
            return Error("READONLY This member of a Raft group knows no leader. See RAFT WHY.")
        if session.follows_redirects:
            host, port = host_and_port(self.raft.leader_id)
            return Error(f"REDIRECT {host}:{port}")
        return Error(f"READONLY The leader of this Raft group is {self.raft.leader_id}")

    # Commands that wait

    @property
    def is_unsettled(self) -> bool:
        """Whether the data has effects that are not committed, or lacks some that are."""
        has_effects = bool(self.effects.pieces or self.engine.ks.unit.commands)
        return has_effects or self._must_rebuild or self.dataset.applied_index != self._commit_index

    @property
    def is_rebuilding(self) -> bool:
        """Whether the data is being built anew, or is about to be, and so must not be read."""
        return self._must_rebuild or self.dataset.is_rebuilding

    @property
    def _commit_index(self) -> int:
        # In a group of one, the rules count an entry whose sync may have failed.
        is_unsure = self.storage.error and not self.raft.peers
        return self.storage.metadata.commit_index if is_unsure else self.raft.commit_index

    def settle(self) -> None:
        """Run no commands until all effects are committed, so that the data can be copied."""
        self._is_settling = True
        self._pause()

    def _must_pause(self) -> bool:
        if self.machine.transfer.is_active:
            # The pause lasts until the next leader is known, so that refusals can name that leader.
            return True
        if not self.machine.leading_term:
            return False
        return not self.is_serving or self._is_settling or self._is_congested()

    def _is_congested(self) -> bool:
        """Return whether slow followers have let entries and replies pile up, to be committed."""
        uncommitted_bytes = self.raft.log.bytes_after(self.raft.commit_index)
        return uncommitted_bytes + self.output.size_bytes > self.engine.config.raft_log_max_size

    def _pause(self) -> None:
        """Stop the commands that use the data, and with them expiry and eviction."""
        if not self.is_paused:
            self.is_paused = True
            self.engine.unblocker.set_pause(_PAUSE, _FOREVER_MS, all_commands=False)

    def _resume(self) -> None:
        if self.is_paused:
            self.is_paused = False
            unblocker = self.engine.unblocker
            unblocker.lift_pause(_PAUSE)
            unblocker.pause_lifted = True  # Reads go on even if CLIENT PAUSE still stops writes.

    # The end of a batch

    def deadline(self) -> int:
        """Return the monotonic time by which a batch must run."""
        has_work = self.dataset.is_loading or self.dataset.applied_index < self._commit_index
        if has_work or (self._is_settling and not self.is_unsettled):
            return self.engine.monotonic_ms
        if self.is_paused != self._must_pause():
            return self.engine.monotonic_ms
        if self.storage.error:
            return self._disk_retry_ms
        links_ms = [link.deadline() for link in self.links.values()]
        return min(self._next_batch_ms, self.machine.deadline(), *links_ms)

    def catch_up(self) -> None:
        """Run the timers, apply committed entries, and let waiting commands go on if they may."""
        now_ms, dataset = self.engine.monotonic_ms, self.dataset
        if now_ms > self._next_batch_ms:
            self._notice_stall()  # The clock has been read again after a long command.
        self.long_requests.report(now_ms)
        if self._must_rebuild:
            self._must_rebuild = False
            self._take_back_effects()
        if not self.storage.error and now_ms >= self.machine.deadline():
            self.machine.tick(now_ms)
            self.finish_step()
        if not self.is_serving:
            dataset.advance(self._commit_index)
            if self.machine.leading_term and self._has_applied_opening_entry():
                self._begin_serving()
        is_snapshot_due = dataset.is_snapshot_due(self._commit_index)
        if is_snapshot_due or (self._node.saver.scheduled and not self._node.child.purpose):
            self._is_settling = True
        if self._is_settling and not self.is_unsettled:
            self._is_settling = False
            if is_snapshot_due:
                dataset.start_snapshot()
            self._node.start_due_child()
        if self._must_pause():
            self._pause()
        else:
            self._resume()

    def _has_applied_opening_entry(self) -> bool:
        return self.dataset.applied_index >= self._opening_index

    def _end_batch(self) -> None:
        if self.is_serving:
            self.effects.delete_seen_expired()
        if not self.flush():
            return
        self.output.release()
        transfer = self.machine.transfer
        if transfer.is_active and not (self.is_unsettled or self._owes_replies()):
            transfer.proceed()
            self.finish_step()
        for link in self.links.values():
            link.flush(self.group_id, self._link_numbers)

    def _owes_replies(self) -> bool:
        # A monitor is no reason to wait: it gets new lines even while the data is paused.
        waiting = (session for session in self.engine.sessions.values() if session.held_bytes)
        return any(session not in self.engine.monitors for session in waiting)

    def flush(self) -> bool:
        """Log the effects so far, hold their output, and sync. Return False if the disk fails."""
        if self.is_serving:
            self._replicate()
        if self.storage.error and self.engine.monotonic_ms < self._disk_retry_ms:
            return False
        had_error = self.storage.error
        is_recovered = self.machine.recovery.phase is Phase.RECOVERED
        if not self.storage.flush(Metadata(self.group_id, is_recovered, self.raft.commit_index)):
            self._on_disk_error(is_new=not had_error)
            return False
        if had_error:
            self.engine.log("notice", "Raft: the log can be written again.")
        return True

    def _replicate(self) -> None:
        """Turn the effects into an entry, and hold the output until a majority has answered."""
        if not (self.effects.pieces or self.engine.with_output):
            return  # Most batches that handle a follower's reply end here.
        raft, quorum = self.raft, self.machine.quorum
        command = self.effects.seal()
        if command is None and not self.output.is_needed():
            self.output.hold(lambda: True)  # Only its order keeps such output from leaving.
            return
        round_ = self.machine.replicate(self.engine.monotonic_ms, command)
        self.dataset.applied_index = raft.log.last_index
        index = raft.log.last_index
        if self.engine.ks.unit.commands:
            # A slow script is still running. Its messages belong to the entry that it will make.
            index += 1
        self.output.hold(lambda: raft.commit_index >= index and quorum.confirmed_round >= round_)
        self.finish_step()

    def _on_disk_error(self, *, is_new: bool) -> None:
        """Fall silent until the disk works. To the peers, this member looks like a paused one."""
        engine = self.engine
        self._disk_retry_ms = engine.monotonic_ms + self.machine.heartbeat_interval_ms
        if not is_new:
            return
        engine.log("warning", f"Raft: cannot write the log: {self.storage.error}")
        self._own_commit_index = min(self._own_commit_index, self._commit_index)
        self.machine.step_down(actions.StepDown.DISK_FAILED)
        self.finish_step()
        self.machine.transfer.end()
        for link in self.links.values():
            link.forget()
        for session in engine.sessions.values():
            if session.peer_gate is only_raft:  # Its reply may promise what is not on the disk.
                session.out.clear()
                engine.close(session, "now")

    def take_actions(self) -> list[net.Action]:
        """Return and clear the link actions. The links keep adding to the same list."""
        taken = self.link_actions.copy()
        self.link_actions.clear()
        return taken

    def _on_exit(self) -> None:
        """Keep the last batch's promises: sync what the peers are told, and drop what is held."""
        if self.flush():
            self.storage.save_commit_index(self.raft.commit_index)
        self.output.discard()
        self.storage.close()
