"""The CPU time and network traffic of each hash slot, for CLUSTER SLOT-STATS.

They are measured only with ``cluster-slot-stats-enabled``, since the measuring slows down every
command (see ``pyredis/engine/calls.py``).
"""

from collections import Counter
from typing import TYPE_CHECKING

from pyredis.cluster.model.slots import contains, slot_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.engine.calls import Call
    from pyredis.engine.engine import Engine


class SlotUsage:
    """The totals of each slot since it came to this shard, or since CONFIG RESETSTAT.

    As in Redis, a total grows while its metric is enabled, and survives a change of the setting.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._shard_slots = 0
        self._spent_ns: Counter[int] = Counter()
        self._bytes_in: Counter[int] = Counter()
        self._bytes_out: Counter[int] = Counter()
        engine.config.subscribe(("cluster-slot-stats-enabled",), self._apply_setting)
        self._apply_setting()

    def metrics(self) -> dict[bytes, Callable[[int], int]]:
        """Return the metrics that are measured: for each name, a function of the slot."""
        enabled = self._engine.config.cluster_slot_stats_enabled
        metrics: dict[bytes, Callable[[int], int]] = {}
        if "cpu" in enabled:
            metrics[b"cpu-usec"] = lambda slot: self._spent_ns[slot] // 1000
        if "net" in enabled:
            metrics[b"network-bytes-in"] = lambda slot: self._bytes_in[slot]
            metrics[b"network-bytes-out"] = lambda slot: self._bytes_out[slot]
        return metrics

    def reset(self, slots: int) -> None:
        """Set the totals of the slots in a bitmap to zero."""
        for totals in (self._spent_ns, self._bytes_in, self._bytes_out):
            for slot in [slot for slot in totals if contains(slots, slot)]:
                del totals[slot]

    def on_shard_slots(self, slots: int) -> None:
        """Reset the slots that the shard has gained or lost, given all that it has now."""
        if moved := slots ^ self._shard_slots:
            self.reset(moved)
        self._shard_slots = slots

    def _apply_setting(self) -> None:
        enabled = self._engine.config.cluster_slot_stats_enabled
        self._engine.observe_calls(self._record, wanted=bool(enabled))

    def _record(self, call: Call) -> None:
        if keys := call.entry.keys(call.argv):
            slot = slot_of(keys[0])
            enabled = self._engine.config.cluster_slot_stats_enabled
            if "cpu" in enabled:
                self._spent_ns[slot] += call.spent_ns
            if "net" in enabled:
                self._bytes_in[slot] += call.request_bytes
                self._bytes_out[slot] += call.reply_bytes
