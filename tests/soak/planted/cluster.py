"""Defects in each of the cluster's extensions."""

from functools import partial
from unittest.mock import patch

from pyredis.base.timers import NEVER
from pyredis.cluster.extensions import addresses
from pyredis.cluster.extensions.fast_detection import FastDetection
from pyredis.cluster.extensions.full_disk import FullDisk
from pyredis.cluster.extensions.keep_keys.kept import KeptKeys
from pyredis.cluster.extensions.open_slots import OpenSlots
from pyredis.cluster.model.actions import RoutesChanged


def _nothing(*arguments: object) -> None:
    pass


DEFECTS = {
    # The node timeout starts only at the next ping.
    "fast-detection": partial(patch.object, FastDetection, "on_link_lost", _nothing),
    # A promoted replica forgets the open slots of its primary.
    "open-slots": partial(patch.object, OpenSlots, "on_promotion", _nothing),
    # An early claim of the target deletes the keys that have not moved.
    "keep-keys": partial(patch.object, KeptKeys, "_mark_unfinished_migrations", _nothing),
    # A primary without an address is never flagged.
    "addresses": partial(patch.object, addresses.Addresses, "advance", lambda self: NEVER),
    # A replica copies the empty node at the address of its primary.
    "addresses-copy": partial(
        patch.multiple,
        addresses,
        why_no_full_sync=_nothing,
        is_newcomer=_nothing,
        AWAIT_ADDRESS=RoutesChanged(),
    ),
    # A node that restarts from an outdated file does not resume its claim.
    "full-disk": partial(patch.object, FullDisk, "intercept", _nothing),
}
