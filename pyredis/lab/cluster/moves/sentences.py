"""The decisions of an atomic move, as a story tells them.

The source and the target report the same types of decision, but their parts differ. The field
``operation`` is "import" on the target, and "migrate" on the source.
"""

from collections.abc import Mapping
from typing import Any, Final

from pyredis.cluster.migration.task import State
from pyredis.lab.run.narrator import Sentence

_HANDOFF_STATES: Final = (State.HANDOFF.value, State.STREAM_EOF.value)


def _start(fields: Mapping[str, Any]) -> str:
    if fields["operation"] == "import":
        return "began to import {slots:slots} from {source_id}"
    return "began to export {slots:slots} to {target_id}"


def _completion(fields: Mapping[str, Any]) -> str:
    if fields["operation"] == "import":
        return "claimed {slots:slots} with config epoch {config_epoch}"
    return (
        "learned that {target_id} had claimed {slots:slots} with config epoch {config_epoch}, "
        "which ended the handoff after {write_pause_ms:ms}"
    )


def _failure(fields: Mapping[str, Any]) -> str:
    if fields["is_canceled"]:
        return "ended its {operation:side} of {slots:slots}: {reason}"
    if fields["state"] in _HANDOFF_STATES:
        return "gave up the handoff of {slots:slots}, and resumed its writes: {reason}"
    return "gave up its attempt to {operation:side} {slots:slots} in the state {state}: {reason}"


_HANDOFF: Final = (
    "the handoff of {slots:slots}, since {target_id} lagged by {lag_bytes} bytes "
    "(limit: {lag_max_bytes})"
)

SENTENCES: Final = {
    "MigrationStarted": Sentence(_start, is_major=True),
    "SnapshotApplied": Sentence(
        "had the snapshot of {slots:slots}, and {buffered_bytes} bytes of later writes to apply"
    ),
    "HandoffStarted": Sentence(f"paused its writes for {_HANDOFF}", is_major=True),
    "MigrationCompleted": Sentence(_completion, is_major=True),
    "MigrationFailed": Sentence(_failure, is_major=True),
    "SlotsTrimmed": Sentence("deleted its copy of {slots:slots} ({keys:keys})", is_major=True),
}

WITHOUT_PAUSE: Final = {"HandoffStarted": Sentence(f"began {_HANDOFF}", is_major=True)}
"""What differs in a run without the safeguard "handoff-pause"."""
