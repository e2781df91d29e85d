"""Defects in the startup guard."""

from functools import partial
from unittest.mock import patch

from pyredis.replication.guard.origin import Origin
from pyredis.replication.guard.record import RecordFile

DEFECTS = {
    # A primary does not know of its loss, so it trusts an old snapshot.
    "guard-record": partial(patch.object, RecordFile, "load", lambda file: None),
    # A replica does not say where its keys are from, so a primary without its folder erases them.
    "guard-claim": partial(patch.object, Origin, "is_from_primary", lambda _: False),
}
