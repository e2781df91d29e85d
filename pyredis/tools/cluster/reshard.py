"""``pyredis cluster reshard``: moves slots with their keys while clients go on using them.

All slots that go from one primary to another move in one atomic migration (``atomic.py``), if both
nodes are fit for that. Otherwise one slot moves at a time, key by key (``open_slots.py``).

The tool keeps no state. An interruption leaves at most one task or one open slot, and clients can
still use all slots. The next run deals with that first, and skips the slots that are already at
their target.
"""

import contextlib
import sys
import time
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import NamedTuple

from pyredis.base.printing import escaped
from pyredis.cluster.model.slots import describe, members, of
from pyredis.protocol.client.blocking import Target
from pyredis.protocol.nodes import SLOTS, Line
from pyredis.tools.cluster import atomic
from pyredis.tools.cluster.inspector import Inspector, repair
from pyredis.tools.cluster.joining import wait_for
from pyredis.tools.cluster.open_slots import migration
from pyredis.tools.cluster.replicas import require_synced
from pyredis.tools.cluster.tasks import Stuck, Task, is_trimming
from pyredis.tools.cluster.views import disputed, uncovered
from pyredis.tools.console import ToolError, confirm, format_table
from pyredis.tools.login import as_arguments, password_reminder

_REPORT_SLOTS = 500  # slots between two lines of progress
_REPAIR_TIMEOUT_S = 60
_RECHECK_S = 1.0  # how often a move key by key checks the target's replicas


class Request(NamedTuple):
    """What to move. Nodes are given by address or ID; without ``target``, slots are balanced."""

    target: str = ""
    slots: int = 0  # a bitmap
    amount: int = 0  # instead of ``slots``: this many, from the largest of the sources
    sources: tuple[str, ...] = ()  # all primaries if empty
    fills_empty: bool = True  # whether balancing includes the primaries without slots
    is_key_by_key: bool = False  # even if the slots could move atomically


class Move(NamedTuple):
    """The slots, as a bitmap, that go from one primary to another."""

    source: Line
    target: Line
    slots: int


def plan(primaries: Sequence[Line], request: Request) -> list[Move]:
    """Return the moves that fulfill a request, whose nodes are given by ID. Raises ToolError."""
    if not request.target:
        return _balance([node for node in primaries if node.slots or request.fills_empty])
    target = next(node for node in primaries if node.id == request.target)
    sources = [node for node in primaries if node is not target]
    if request.sources:
        sources = [node for node in sources if node.id in request.sources]
    slots = request.slots or _take(sources, request.amount)
    return [Move(node, target, node.slots & slots) for node in sources if node.slots & slots]


def _take(sources: Sequence[Line], count: int) -> int:
    """Return a bitmap of ``count`` slots, each from the source that has the most left."""
    left = [deque(members(node.slots)) for node in sources]
    available = sum(map(len, left))
    if count > available:
        raise ToolError(f"Cannot move {count} slots: the sources have {available}.")
    return of(max(left, key=len).popleft() for _ in range(count))


def _balance(primaries: Sequence[Line]) -> list[Move]:
    """Return the fewest moves after which the slot counts differ by at most one."""
    ranked = sorted(primaries, key=lambda node: (-node.slots.bit_count(), node.id))
    share, extra = divmod(SLOTS, len(ranked))
    surplus = {}
    deficit = {}
    for rank, node in enumerate(ranked):
        wanted = share + 1 if rank < extra else share  # The largest nodes keep the remainder.
        surplus[node.id] = max(0, node.slots.bit_count() - wanted)
        deficit[node.id] = max(0, wanted - node.slots.bit_count())
    moves = []
    for source in ranked:
        slots = members(source.slots)
        for target in ranked:
            count = min(surplus[source.id], deficit[target.id])
            if count:
                moves.append(Move(source, target, of(islice(slots, count))))
                surplus[source.id] -= count
                deficit[target.id] -= count
    return moves


def reshard(entry: Target, request: Request, timeout_s: float, *, yes: bool) -> int:
    """Move slots, and return the exit status. Raises ToolError or ClientError.

    ``entry`` is any node. ``timeout_s`` limits each wait for the nodes to agree, and for a
    migration that makes no progress.
    """
    with contextlib.closing(Inspector(entry)) as inspector:
        request = request._replace(
            target=_primary_id(inspector, request.target),
            sources=tuple(_primary_id(inspector, name) for name in request.sources),
        )
        if not _prepare(inspector, timeout_s, yes=yes):
            return 1
        moves = plan(_primaries(inspector), request)
        if not moves:
            print("There is nothing to move.")
            return 0
        for target in {move.target.id: move.target for move in moves}.values():
            require_synced(inspector, target, timeout_s)
        rows = [(describe(move.slots), move.source.address, move.target.address) for move in moves]
        print(format_table([("slots", "from", "to"), *rows], "<<<"))
        if not request.is_key_by_key:
            _print_obstacles(inspector, moves)
        total = sum(move.slots.bit_count() for move in moves)
        if request.amount:
            # Repeating the request would move that many slots more.
            ranges = describe(sum(move.slots for move in moves)).replace(" ", ",")
            words = f"{as_arguments(entry)} --to {moves[0].target.address} --slots {ranges}"
            words += " --key-by-key" if request.is_key_by_key else ""
            reminder = password_reminder(entry)
            print(f"To resume after an interruption{reminder}: pyredis cluster reshard {words}")
        if not confirm(f"Move {total} slots?", yes=yes):
            return 1
        # A node that has just joined refuses keys until its rejoin delay is over.
        wait_for(inspector.is_served, timeout_s, "all primaries report cluster_state:ok")
        _perform(inspector, moves, timeout_s, is_key_by_key=request.is_key_by_key)
        _wait_for_agreement(inspector, timeout_s)
    print(f"Moved {total} slots.")
    return 0


def repair_cluster(entry: Target) -> int:
    """Cancel stuck migrations and close open slots. Return 1 if a slot stays open, else 0.

    Raises ToolError or ClientError.
    """
    with contextlib.closing(Inspector(entry)) as inspector:
        if stuck := atomic.find_stuck(inspector):
            _print_stuck(stuck)
            atomic.cancel_stuck(inspector, stuck)
            _wait_for_trimming(inspector, _primaries(inspector), _REPAIR_TIMEOUT_S)
        return repair(inspector, inspector.diagnose())


def _primaries(inspector: Inspector) -> list[Line]:
    return [view.myself for view in inspector.primaries()]


def _primary_id(inspector: Inspector, name: str) -> str:
    """Return the ID of the primary with this address or ID; "" for no name. Raises ToolError."""
    if not name:
        return ""
    node = inspector.find(name)
    if not node.is_primary:
        raise ToolError(f"{name} is a replica; only primaries have slots.")
    return node.id


def _prepare(inspector: Inspector, timeout_s: float, *, yes: bool) -> bool:
    """Repair what an interrupted run has left. Return False if that is declined or impossible."""
    for line in inspector.views[0].lines.values():
        if line.slots and line.address in inspector.unreachable:
            reason = inspector.unreachable[line.address]
            raise ToolError(f"No slots are moved while a primary is unreachable. {reason}")
    if not _finish_tasks(inspector, timeout_s, yes=yes):
        return False
    if uncovered(inspector.views) and not inspector.diagnose():
        raise ToolError("Some slots have no owner; see pyredis cluster check.")
    wait_for(lambda: not disputed(inspector.refresh()), timeout_s, "each slot has one owner")
    if diagnoses := inspector.diagnose():
        slots = describe(of(each.slot for each in diagnoses))
        question = f"The migration of slot {slots} is unfinished. Repair it first?"
        if not confirm(question, yes=yes) or repair(inspector, diagnoses) != 0:
            return False
    _wait_for_agreement(inspector, timeout_s)
    return True


def _finish_tasks(inspector: Inspector, timeout_s: float, *, yes: bool) -> bool:
    """Cancel the atomic migrations that are stuck, and wait for the others.

    Return False if the user declines.
    """

    def is_idle() -> bool:
        return not atomic.busy_primaries(inspector)

    if is_idle():
        return True
    if stuck := atomic.find_stuck(inspector):
        _print_stuck(stuck)
        if not confirm("An earlier migration is stuck. Cancel it first?", yes=yes):
            return False
        atomic.cancel_stuck(inspector, stuck)
    else:
        print("Waiting for the end of a migration that is in progress.", flush=True)
    wait_for(is_idle, timeout_s, "the earlier migration has ended. See pyredis cluster check.")
    _wait_for_trimming(inspector, _primaries(inspector), timeout_s)
    _wait_for_agreement(inspector, timeout_s)
    return True


def _print_stuck(found: Sequence[tuple[Line, Stuck]]) -> None:
    for node, stuck in found:
        print(escaped(f"{node.address}: {stuck.symptom}"))


def _obstacle(inspector: Inspector, move: Move) -> str:
    source, target = inspector.client(move.source), inspector.client(move.target)
    nodes = [view.myself for view in inspector.views]
    replicas = [node for node in nodes if node.primary_id in (move.source.id, move.target.id)]
    return atomic.obstacle(source, target, map(inspector.client, replicas))


def _print_obstacles(inspector: Inspector, moves: Sequence[Move]) -> None:
    for move in moves:
        if reason := _obstacle(inspector, move):
            route = f"From {move.source.address} to {move.target.address}"
            print(escaped(f"{route}, the slots move key by key: {reason}."))


def _perform(
    inspector: Inspector, moves: Sequence[Move], timeout_s: float, *, is_key_by_key: bool
) -> None:
    total = sum(move.slots.bit_count() for move in moves)
    done = 0
    try:
        for planned in moves:
            move = _with_current_nodes(inspector, planned)
            _wait_for_trimming(inspector, (move.source, move.target), timeout_s)
            if is_key_by_key or _obstacle(inspector, move):
                for _ in _move_key_by_key(inspector, move, timeout_s):
                    done += 1
                    if done % _REPORT_SLOTS == 0:
                        print(f"{done} of {total} slots", flush=True)
            else:
                require_synced(inspector, move.target, timeout_s)
                task = atomic.migrate(inspector, move.source, move.target, move.slots, timeout_s)
                done += move.slots.bit_count()
                _conclude(inspector, task, timeout_s)
                if done < total:
                    print(f"{done} of {total} slots", flush=True)
    except BaseException:
        print(f"Stopped after {done} of {total} slots. Run it again to resume.", file=sys.stderr)
        raise


def _with_current_nodes(inspector: Inspector, move: Move) -> Move:
    """Return a move from the node that has the slots now. Raises ToolError.

    An earlier migration may have outlasted a failover of its source.
    """
    primaries = _primaries(inspector)
    source = next((node for node in primaries if node.slots & move.slots == move.slots), None)
    if source is None:
        raise ToolError(f"No reachable primary has all of the slots {describe(move.slots)}.")
    if move.target.id not in (node.id for node in primaries):
        raise ToolError(f"{move.target.address} is no longer a reachable primary.")
    return move._replace(source=source)


def _move_key_by_key(inspector: Inspector, move: Move, timeout_s: float) -> Iterator[int]:
    """Move one slot after the other, and yield each when it has arrived."""
    primaries = _primaries(inspector)
    recheck_s = time.monotonic()
    for slot in members(move.slots):
        if time.monotonic() >= recheck_s:
            require_synced(inspector, move.target, timeout_s)
            recheck_s = time.monotonic() + _RECHECK_S
        for step in migration(slot, move.source, move.target, primaries):
            inspector.perform(step)
        yield slot


def _conclude(inspector: Inspector, task: Task, timeout_s: float) -> None:
    """Wait until all nodes know the result of an import. Only then is its source free again."""
    inspector.drop_lost()  # The first source may have died, and have been replaced.
    _wait_for_agreement(inspector, timeout_s)
    for view in inspector.views:
        if view.myself.id == task.source_id:
            atomic.warn_of_lost_writes(inspector.client(view.myself), task.id)


def _wait_for_trimming(inspector: Inspector, nodes: Sequence[Line], timeout_s: float) -> None:
    """Wait until nodes have deleted the keys that a migration has left, which block the slots."""

    def is_done() -> bool:
        return not any(is_trimming(inspector.client(node)) for node in nodes)

    wait_for(is_done, timeout_s, "the nodes have deleted the keys of an earlier migration")


def _wait_for_agreement(inspector: Inspector, timeout_s: float) -> None:
    def is_agreed() -> bool:
        owners = {
            frozenset((line.id, line.slots) for line in view.lines.values() if line.slots)
            for view in inspector.refresh()
        }
        return len(owners) == 1

    wait_for(is_agreed, timeout_s, "all nodes agree on the owners of the slots")
