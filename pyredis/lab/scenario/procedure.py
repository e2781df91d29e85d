"""Procedures: the actions of an operator that consist of several commands, such as ``switch``.

A procedure is a generator. It yields a ``Request`` and receives the reply, or yields ``WAIT``. So
the same procedure runs in the simulator (``run/operator.py``) and on real processes
(``testbed/actions.py``), and clients write and faults happen between any two of its commands.
"""

from collections.abc import Generator
from typing import Any, Final

from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.cluster import Operation
from pyredis.protocol.client.replies import Failure, Reply, show

Request = tuple[str, ...]
"""The name of a node, then one or more commands. They are pipelined; the last reply counts."""

Procedure = Generator[Request, Any]
"""A procedure. Its ``yield`` raises ProcedureError after an error reply or a timeout."""

WAIT: Final[Request] = ()
"""Sends nothing, and resumes the procedure ``WAIT_MS`` later."""

WAIT_MS: Final = 100


class ProcedureError(Exception):
    """A procedure cannot continue. The text gives the reason."""

    def __init__(self, reason: str, reply: str = "") -> None:
        super().__init__(reason)
        self.reply = reply  # the error reply of a server, if that is the reason


class RunningProcedure:
    """An operator procedure in progress, which is advanced one request at a time."""

    def __init__(self, action: Action, procedure: Procedure) -> None:
        """Prepare to run ``procedure``, which carries out ``action``."""
        self.action = action
        self.error = ""  # why it has stopped early
        self._procedure = procedure
        self._requests_max = action.commands_max if isinstance(action, Operation) else None
        self._requests_sent = 0
        self._request = WAIT

    @property
    def remark(self) -> str:
        """The sentence that tells the user why it has stopped early."""
        return f"{self.action}: stopped: {self.error}"

    def advance(self, reply: Reply) -> Request | None:
        """Pass in the reply to the last request; return the next request, or None at the end."""
        try:
            if isinstance(reply, Failure):
                node, *_, command = self._request
                self._request = self._procedure.throw(
                    ProcedureError(f"at {node}: {command}: {show(reply)}", reply)
                )
            else:
                self._request = self._procedure.send(reply)
        except StopIteration:
            return None
        except ProcedureError as error:
            self.error = str(error)
            return None
        if self._requests_sent == self._requests_max:
            return None
        if self._request != WAIT:
            self._requests_sent += 1
        return self._request


def arguments(command: str) -> list[str]:
    """Split a command of a ``Request`` into words; two double quotes stand for an empty word."""
    return [word if word != '""' else "" for word in command.split()]
