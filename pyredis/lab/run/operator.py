"""The simulated operator, which runs procedures (``scenario/procedure.py``) in virtual time.

Each command is sent shortly after the one before has been answered. Commands bypass the simulated
network, so no partition separates the operator from a server.
"""

import itertools
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, NamedTuple

from pyredis.lab.nodes.node import SimNode
from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.procedure import WAIT, WAIT_MS, Procedure, RunningProcedure, arguments
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World
from pyredis.protocol.client.replies import Failure, Reply

_REPLY_TIMEOUT_US: Final = 5 * US_PER_S
_GAP_MIN_US: Final = US_PER_MS // 4  # from a reply to the next command
_GAP_MAX_US: Final = 2 * US_PER_MS
_QUEUE_POLL_US: Final = 10 * US_PER_MS


def _ignore(reply: Reply) -> None:
    pass


class _Job(NamedTuple):
    procedure: RunningProcedure
    claims: int
    on_end: Callable[[str], None] | None


class SimOperator:
    """The procedures of one simulation that are running or queued."""

    def __init__(
        self,
        world: World,
        servers: Mapping[str, SimNode],
        on_command: Callable[[Action, str, str], None],
        remark: Callable[[str], None],
    ) -> None:
        """``on_command`` is called with the action, the server and the text of each request."""
        self._world = world
        self._servers = servers
        self._on_command = on_command
        self._remark = remark
        self._rng = world.stream("operator")
        self._numbers = itertools.count()
        self._jobs: list[_Job] = []  # in the order of the scenario
        self._awaited: dict[_Job, int] = {}  # the number of the unanswered request

    def perform(
        self,
        action: Action,
        procedure: Procedure,
        claims: int = 0,
        on_end: Callable[[str], None] | None = None,
    ) -> None:
        """Start the procedure for an action.

        ``claims`` is a bit mask of what it may change; it waits for the earlier procedures that
        claim any of the same bits. ``on_end`` is called with why it has stopped early, or with "".
        """
        job = _Job(RunningProcedure(action, procedure), claims, on_end)
        self._jobs.append(job)
        self._start(job)

    def _start(self, job: _Job) -> None:
        if any(each.claims & job.claims for each in self._jobs[: self._jobs.index(job)]):
            self._world.after(_QUEUE_POLL_US, self._start, job)
        else:
            self._advance(job, None)

    def _advance(self, job: _Job, reply: Reply) -> None:
        request = job.procedure.advance(reply)
        if request is None:
            self._jobs.remove(job)
            if job.procedure.error:
                self._remark(job.procedure.remark)
            if job.on_end is not None:
                job.on_end(job.procedure.error)
        elif request == WAIT:
            self._world.after(WAIT_MS * US_PER_MS, self._advance, job, None)
        else:
            self._send(job, *request)

    def _send(self, job: _Job, name: str, *commands: str) -> None:
        number = self._awaited[job] = next(self._numbers)
        node = self._servers[name]
        on_reply = partial(self._on_reply, job, number)
        self._on_command(job.procedure.action, name, "; ".join(commands))
        # A new connection for each pipeline, so that a MULTI without EXEC affects no other.
        connection = f"operator {number}" if len(commands) > 1 else ""
        for position, command in enumerate(commands, 1):
            is_last = position == len(commands)  # Only its reply counts.
            argv = [word.encode() for word in arguments(command)]
            if not node.ask(argv, on_reply if is_last else _ignore, connection):
                on_reply(Failure("ERR the node is down"))
        self._world.after(_REPLY_TIMEOUT_US, on_reply, Failure("ERR no reply"))

    def _on_reply(self, job: _Job, number: int, reply: Reply) -> None:
        if self._awaited.get(job) == number:
            del self._awaited[job]
            delay_us = self._rng.randrange(_GAP_MIN_US, _GAP_MAX_US)
            self._world.after(delay_us, self._advance, job, reply)
