"""What the checker of lost writes must know about how a kind of deployment replaces its primaries.

``FailoverModel`` describes plain replication, where only an operator changes roles. Sentinel and
cluster derive from it, in ``pyredis/lab/sentinel/failover_model.py`` and
``pyredis/lab/cluster/failover_model/model.py``.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.checks.fault_timeline import FaultTimeline
from pyredis.lab.checks.losses import seconds
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.checks.checked_run import CheckedRun
    from pyredis.lab.checks.losses import LossVerdict
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.nodes.server import SimDataNode


_STALLING: Final = frozenset(
    "ACL CLIENT CLUSTER CONFIG DEBUG EVAL FAILOVER FCALL REPLICAOF SAVE SHUTDOWN".split()
)
"""Commands after which a server may stop answering other servers."""
_DELETING: Final = frozenset(
    "DEL UNLINK GETDEL SET GETSET SETBIT SETRANGE RENAME MOVE RESTORE EVAL".split()
)
"""Commands that can delete or replace a key. MIGRATE and RESTORE-ASKING are meant to keep it."""
_EMPTYING: Final = frozenset(("FLUSHALL", "FLUSHDB", "SWAPDB"))


class OperatorCommand(NamedTuple):
    """A command that an operator gave to a server; ``words`` are in upper case."""

    node: str
    time_us: int
    words: tuple[str, ...]

    @classmethod
    def of(cls, node: str, time_us: int, argv: list[bytes]) -> OperatorCommand:
        """Return the record of a request. SLAVEOF becomes REPLICAOF; RESTORE keeps only its key."""
        name, *arguments = (word.decode("utf-8", "replace").upper() for word in argv)
        if name.startswith("RESTORE"):
            arguments = arguments[:1]
        return cls(node, time_us, (name.replace("SLAVEOF", "REPLICAOF"), *arguments))

    def begins_with(self, *words: str) -> bool:
        """Return whether these are the first words of the command."""
        return self.words[: len(words)] == words

    @property
    def empties_database(self) -> bool:
        """Whether the command removes all keys from a database."""
        return self.words[0] in _EMPTYING or self.begins_with("CLUSTER", "RESET")

    def may_delete(self, key: bytes) -> bool:
        """Return whether the command names this key, and can delete or replace it."""
        return self.words[0] in _DELETING and key.decode().upper() in self.words[1:]

    def __str__(self) -> str:
        return f"{self.node} received {' '.join(self.words)} at {seconds(self.time_us)}"


class Suspect(NamedTuple):
    """The primary that a failover considered failed."""

    node: str
    since_us: int  # an earlier fault of that primary does not explain the failover


class HandoffLoss(NamedTuple):
    """The writes that a primary may discard because of the handoff of an atomic move."""

    since_us: int  # It has got them at this time or later.
    verdict: LossVerdict


class ElectionRecord(NamedTuple):
    """How a server was chosen as the primary."""

    candidates: Mapping[str, int]
    """The other servers that could have been chosen. Each has a time: the choice had to consider
    the writes that the server had received by then."""
    request: OperatorCommand | None = None  # the command that requested this failover
    is_named: bool = False  # the request named the server, so there was no choice
    is_handover: bool = False  # the old primary paused writes first, so none may be lost
    is_detached: bool = False  # the server has left its primary, and does not replace it
    replaced: str = ""  # the primary that the failover was about, if the failover names one
    outranked: frozenset[str] = frozenset()  # candidates with a worse priority
    ignores_data: bool = False  # the priority decides even for a replica that has never synced
    suspect: Suspect | None = None


class FailoverModel:
    """How primaries are replaced in plain replication; the base for Sentinel and cluster rules."""

    is_automatic = False
    """Whether servers change their roles without an operator."""
    moves_keys = False
    """Whether keys move from one primary to another."""

    def __init__(self, run: CheckedRun) -> None:
        self.run = run
        self.faults = FaultTimeline(run.servers, run.network)
        self.commands: list[OperatorCommand] = []  # all operator commands, oldest first
        self._in_failover: set[str] = set()  # servers that are executing a FAILOVER
        self._failover_ended_us: dict[str, int] = {}  # by server

    def serves(self, node: SimDataNode, client: SimClient) -> bool:
        """Return whether a running primary would execute this simulated client's writes."""
        return True

    def chosen_primaries(self) -> set[str]:
        """Return the primaries that others will have to follow, if the deployment chooses any."""
        return set()

    def shard(self, node: SimDataNode) -> str:
        """Return the ID of the server's shard; a primary can be replaced only within its shard."""
        return ""

    def election(self, node: SimDataNode, old: SimDataNode | None, since_us: int) -> ElectionRecord:
        """Return how a server that has just been promoted was chosen.

        ``old`` is the primary whose data it has. It has been a replica since ``since_us``.
        """
        now_us = self.run.world.now_us
        others = {each.name: now_us for each in self.replicas()}
        request = self.last_command(node.name, now_us, "REPLICAOF", "NO", "ONE")
        if request is not None:
            return ElectionRecord(others, request, is_named=True)
        if old is None:
            return ElectionRecord(others)
        failover = self.last_command(old.name, since_us, "FAILOVER")
        if failover is None or self._is_over(failover, old, node):
            # Nobody has asked for this promotion, so it must not lose anything.
            return ElectionRecord(others, is_handover=True, suspect=Suspect(old.name, now_us))
        if failover.begins_with("FAILOVER", "ABORT") or "FORCE" in failover.words:
            return ElectionRecord(others, failover, is_named=True)
        return ElectionRecord(others, failover, is_handover=True)

    def _is_over(self, failover: OperatorCommand, old: SimDataNode, node: SimDataNode) -> bool:
        """Return whether a FAILOVER ended so long ago that no request of it is in flight."""
        if old.engine.role != "master" or old.parts.replication.failover.active:
            return False
        fault_us = max(
            self.faults.reliable_since_us(old, [node]), node.fault_free_us, node.last_command_us
        )
        ended_us = self._failover_ended_us.get(old.name, 0)
        return max(failover.time_us, ended_us, fault_us) < self.run.world.now_us - US_PER_S

    def reelection(self, node: SimDataNode, since_us: int) -> ElectionRecord | None:
        """Return the election that chose a server that was already a primary, or None.

        The server has been a primary since ``since_us``.
        """
        return None

    def was_selected(self, name: str, since_us: int, until_us: int) -> bool:
        """Return whether a failover last chose a server in this period, whatever its role was."""
        return False

    def has_keys_on_one_node(self, client: SimClient) -> bool:
        """Return whether all keys of a simulated client must now be on one and the same primary."""
        return True

    def migration_verdict(self, client: SimClient) -> LossVerdict | None:
        """Return why a migration may have separated the client's slot from its keys, or None."""
        return None

    def removal_verdict(
        self, client: SimClient, primary: SimDataNode, *, is_sent: bool
    ) -> LossVerdict | None:
        """Return why a migration may have made a primary remove writes of a client, or None.

        ``primary`` has just deleted or replaced the ledger. ``is_sent`` says whether another shard
        has received all writes that were removed.
        """
        return None

    def handoff_loss(
        self, client: SimClient, primary: SimDataNode, shard: str
    ) -> HandoffLoss | None:
        """Return which writes of a client a primary of ``shard`` may discard now, or None."""
        return None

    def on_new_primary(self, node: SimDataNode, old: SimDataNode | None) -> None:
        """Hook called when a promotion or restart makes a server a primary with ``old``'s data."""

    def on_batch(self, node: SimDataNode) -> None:
        """Record when a FAILOVER command ends.

        Called after each event loop iteration of a server.
        """
        if node.parts.replication.failover.active:
            self._in_failover.add(node.name)
        elif node.name in self._in_failover:
            self._in_failover.remove(node.name)
            self._failover_ended_us[node.name] = self.run.world.now_us

    def on_end(self, node: SimDataNode) -> None:
        """Hook called when the process of a data server ends."""

    def on_command(self, command: OperatorCommand) -> None:
        """Hook called when a data server has executed an operator's command."""

    def replicas(self) -> Sequence[SimDataNode]:
        """Return the running replicas."""
        running = (each for each in self.run.nodes.values() if each.state is ProcessState.UP)
        return [each for each in running if each.engine.role != "master"]

    def last_command(self, node: str | None, since_us: int, *words: str) -> OperatorCommand | None:
        """Return the last operator command since ``since_us`` that begins with ``words``, or None.

        ``node`` restricts the search to one server, unless it is None.
        """
        for command in reversed(self.commands):
            if command.time_us < since_us:
                break
            if node in (None, command.node) and command.begins_with(*words):
                return command
        return None

    def commands_at(self, node: str, time_us: int, *words: str) -> list[OperatorCommand]:
        """Return the commands that begin with ``words`` and reached a server at ``time_us``."""
        return [
            each
            for each in self.commands
            if each.node == node and each.time_us == time_us and each.begins_with(*words)
        ]

    def last_transaction(self, node: str) -> list[OperatorCommand]:
        """Return the commands that a server has received since its last MULTI, if it had one."""
        multi = self.last_command(node, 0, "MULTI")
        if multi is None:
            return []
        since_multi = self.commands[self.commands.index(multi) :]
        return [each for each in since_multi if each.node == node]

    def may_be_stalled(self, node: SimDataNode, since_us: int) -> bool:
        """Return whether a server has received a command that can stall it since ``since_us``."""
        return node.last_command_us > since_us and any(
            self.last_command(node.name, since_us, name) for name in _STALLING
        )
