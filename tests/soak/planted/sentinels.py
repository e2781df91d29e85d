"""One defect in each of Sentinel's extensions."""

from functools import partial
from unittest.mock import patch

from pyredis.replication import copies
from pyredis.sentinel.extensions import addresses, early_demotion

DEFECTS = {
    # An empty replica is promoted at once.
    "best-copy": partial(patch.object, copies, "wait_for", lambda *arguments: None),
    # A replaced primary that returns is left to Redis' rule, and accepts writes meanwhile.
    "early-demotion": partial(patch.object, early_demotion, "is_outdated", lambda *_: False),
    # A primary is not recognized at its new address.
    "addresses": partial(patch.object, addresses, "_has_moved", lambda *_: False),
}
