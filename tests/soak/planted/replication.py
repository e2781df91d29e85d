"""Defects in the startup guard."""

from functools import partial
from unittest.mock import patch

from pyredis.persistence.position import UNWRITTEN
from pyredis.replication.guard.record import RecordFile
from pyredis.replication.guard.recorder import Recorder

DEFECTS = {
    # A primary does not know of its loss, so it trusts an old snapshot.
    "guard-record": partial(patch.object, RecordFile, "load", lambda file: None),
    # A replica does not say what it has, so a primary that has lost its data erases it.
    "guard-claim": partial(
        patch.object, Recorder, "capabilities", lambda _: [f"position={UNWRITTEN}"]
    ),
}
