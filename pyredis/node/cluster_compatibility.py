"""``cluster-compatibility-sample-ratio``: counts the requests that a cluster would refuse.

An operator sets it on a standalone server before moving to a cluster, and reads
``cluster_incompatible_ops`` in INFO. The check is a gate that refuses nothing, and exists only
while the ratio is above zero. As in Redis, the ratio applies to the comparison of hash slots, and
every use of another database counts.

Differs from Redis: a request is counted when it is admitted, even if it then fails or its
transaction is discarded.
"""

from typing import TYPE_CHECKING

from pyredis.engine.gates import GateOrder, requests_of
from pyredis.protocol.hash_slots import slot_of
from pyredis.protocol.pattern_slots import cross_slot_sort_options
from pyredis.protocol.specs.keys import named_databases

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry
    from pyredis.scripting.manager import Scripting


class CompatibilitySampler:
    """The component that counts requests with keys in several slots or with other databases."""

    def __init__(self, engine: Engine, scripting: Scripting) -> None:
        self._engine = engine
        self._scripting = scripting
        self._is_counted = False  # the client's request, which may be a script, has crossed slots
        if not engine.config.cluster_enabled:
            self._apply_settings()
            engine.config.subscribe(("cluster-compatibility-sample-ratio",), self._apply_settings)

    def _apply_settings(self) -> None:
        is_wanted = self._engine.config.cluster_compatibility_sample_ratio > 0
        self._engine.set_gate(GateOrder.REDIRECT, self._count, wanted=is_wanted)

    def _count(self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]) -> None:
        name = entry.spec.name
        stats = engine.stats
        if name == "SWAPDB" or any(db != 0 for _, db in named_databases(name, argv)):
            stats.cluster_incompatible_ops += 1
        if not session.in_script:
            self._is_counted = False
        if engine.rng.random() * 100 < engine.config.cluster_compatibility_sample_ratio:
            # A script counts once, however many of its keys and commands cross slots.
            if not self._is_counted and self._crosses_slots(session, entry, argv):
                self._is_counted = True
                stats.cluster_incompatible_ops += 1
            if name in ("SORT", "SORT_RO"):
                stats.cluster_incompatible_ops += len(list(cross_slot_sort_options(*argv[1:])))

    def _crosses_slots(self, session: Session, entry: Entry, argv: list[bytes]) -> bool:
        requests = requests_of(session, entry, argv)
        keys = [key for command, words in requests for key in command.keys(words)]
        run = self._scripting.run if session.in_script else None
        if run is not None and run.one_slot and keys:
            if run.first_key is None:
                run.first_key = keys[0]
            keys.append(run.first_key)
        return len(set(map(slot_of, keys))) > 1
