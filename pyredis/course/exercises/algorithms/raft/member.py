"""A proxy for a student's ``Raft`` object, which may be in another process and is not trusted.

Any driver can use it like the built-in class. It passes each call to ``library.py``, checks the
report against the contract, and shows the step to the checker.
"""

from random import Random
from typing import Any, Final, NamedTuple

from pyredis.course.exercises.algorithms.raft.checker import Printed, RunChecker
from pyredis.course.exercises.algorithms.raft.library import Breach, Report, Start, decode, encode
from pyredis.course.exercises.algorithms.raft.rule import CONTRACT
from pyredis.course.exercises.algorithms.raft.step import Disk, Evidence, FrozenLog, Response, Step
from pyredis.course.exercises.submission import TEXT_MAX, Module, SubmissionError
from pyredis.raft.actions import Save, Send
from pyredis.raft.adapter import Adapter
from pyredis.raft.contract import Call, ContractError, Effects, checked_entries

_MALFORMED: Final = (ValueError, TypeError, AttributeError, LookupError, RecursionError)
_ENTRIES_MAX: Final = 5000  # the most entries in a log; no run has that many commands
_REQUEST_HANDLERS: Final = ("on_request_vote", "on_append_entries")


class Setup(NamedTuple):
    """What the members of one run share."""

    module: Module
    checker: RunChecker
    entries_per_message: int


class Member(Adapter):
    """One process of a member. Each method of the rules can raise RunStopped."""

    def __init__(self, setup: Setup, *arguments: Any) -> None:
        """The other arguments are those of ``Raft``. The student's code runs at the first call."""
        super().__init__(*arguments)
        self.frozen_log = FrozenLog.of(self.log)
        self.disk = Disk(self.current_term, self.voted_for, self.frozen_log)
        self._setup = setup
        self._evidence = Evidence()
        self._last_step: Step | None = None
        self._sends: list[Send] = []
        self._remote_base_index = self.log.base_index  # of the log that the student's object has

    @classmethod
    def from_disk(
        cls, setup: Setup, me: str, names: list[str], timeout_ms: int, rng: Random, disk: Disk
    ) -> Member:
        """Return a process of the member ``me`` of the group ``names``."""
        peers = [name for name in names if name != me]
        log = disk.log.to_log()
        return cls(setup, me, peers, timeout_ms, rng, disk.current_term, disk.voted_for, log)

    def take_sends(self) -> list[Send]:
        """Clear the actions, and return the requests just as the student's code has sent them."""
        sends, self._sends = self._sends, []
        self.actions.clear()
        return sends

    def adopt_snapshot(self, index: int, term: int) -> None:
        """Replace the log up to a committed entry by a snapshot, as a server does."""
        self.log.compact(index, term)
        self.log.trim(index)
        self.commit_index = max(self.commit_index, index)
        self._save_whole_log()

    def perform(self, call: Call) -> Effects:
        """Let the student's object handle a call, and have it checked. Raises RunStopped."""
        checker = self._setup.checker
        try:
            if self._last_step is None:
                self._boot()
            if self.log.base_index != self._remote_base_index:
                self._compact()
            report = self._checked(call, self._ask("step", encode(call)))
        except (SubmissionError, ContractError) as error:
            no_effects = Effects(self.variables(), [], None)
            checker.stop(CONTRACT, str(error), self._step(call, no_effects, self.frozen_log, ""))
        log_before = self.frozen_log
        if report.new_entries or report.kept_entries < len(log_before.entries):
            first_index = log_before.base_index + report.kept_entries + 1
            self.log.repeat_changes(first_index, report.new_entries)
            self.frozen_log = FrozenLog.of(self.log)
        step = self._step(call, report.effects, log_before, report.next_index)
        self._last_step = step
        self._sends += step.sends
        self._evidence.add(step)
        checker.check_step(step, self._evidence)
        return report.effects

    def _ask(self, function: str, *arguments: object) -> Any:
        answer = self._setup.module.call(f"lab.{function}", (self.me, *arguments))
        for line in answer.output.splitlines():
            self._setup.checker.note(Printed(self.me, line))
        return answer.value

    def _boot(self) -> None:
        start = Start(
            me=self.me,
            peers=self.peers,
            election_timeout_ms=self.election_timeout_ms,
            seed=self.rng.getrandbits(32),
            current_term=self.current_term,
            voted_for=self.voted_for,
            base_index=self.frozen_log.base_index,
            base_term=self.frozen_log.base_term,
            entries=self.frozen_log.entries,
            entries_per_message=self._setup.entries_per_message,
        )
        self._ask("boot", encode(start))

    def _compact(self) -> None:
        """Compact the student's log too, after the server has compacted and rewritten its log."""
        self._save_whole_log()
        self._ask("compact", self.frozen_log.base_index, self.frozen_log.base_term)
        self._remote_base_index = self.log.base_index

    def _save_whole_log(self) -> None:
        self.frozen_log = FrozenLog.of(self.log)
        self.disk = self.disk._replace(log=self.frozen_log)

    def _checked(self, call: Call, text: str) -> Report:
        """Decode a report, and carry out its saves. Raises ContractError or SubmissionError."""
        try:
            report = decode(text)
            if isinstance(report, Breach):
                raise SubmissionError(str(report.reason)[:TEXT_MAX])
            effects = self.contract.checked(call, report.effects)
            new_entries = checked_entries("self.log", report.new_entries)
            kept = range(len(self.frozen_log.entries) + 1).index(report.kept_entries)
            next_index = str(report.next_index)
        except _MALFORMED:
            raise SubmissionError("the code has interfered with the grader's module lab") from None
        if (length := kept + len(new_entries)) > _ENTRIES_MAX:
            raise ContractError("the length of self.log", length, "at most the number of commands")
        for action in effects.actions:
            if isinstance(action, Save):
                self._save(action)
        return Report(effects, kept, new_entries, next_index)

    def _save(self, save: Save) -> None:
        first, last = self.disk.log.base_index + 1, self.disk.log.last_index + 1
        if not first <= save.first_index <= last:
            allowed = f"from {first} to {last}; only persist may call log.take_changes"
            raise ContractError("Save.first_index", save.first_index, allowed)
        self.disk = self.disk.after(save)

    def _step(self, call: Call, effects: Effects, log_before: FrozenLog, next_index: str) -> Step:
        return Step(
            me=self.me,
            peers=self.peers,
            timeout_ms=self.election_timeout_ms,
            now_ms=self.now_ms,
            call=call,
            is_first=self._last_step is None,
            request=call.arguments[0] if call.method in _REQUEST_HANDLERS else None,
            response=Response(*call.arguments) if call.method.endswith("_reply") else None,
            before=self.variables(),
            after=effects.variables,
            log_before=log_before,
            log=self.frozen_log,
            next_index_before=self._last_step.next_index if self._last_step else "",
            next_index=next_index,
            disk=self.disk,
            has_saved=any(isinstance(action, Save) for action in effects.actions),
            votes=frozenset(self.votes),
            reply=effects.reply,
            sends=[action for action in effects.actions if isinstance(action, Send)],
        )
