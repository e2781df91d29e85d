"""Optional changes to Redis' rules, each for a situation in which it loses data or stays down.

``ha-extensions`` selects them by name, and ``model/attachment.py`` defines where they attach.
"""

from typing import Final

from pyredis.cluster.extensions.addresses import Addresses
from pyredis.cluster.extensions.fast_detection import FastDetection
from pyredis.cluster.extensions.full_disk import FullDisk
from pyredis.cluster.extensions.keep_keys.kept import KeptKeys
from pyredis.cluster.extensions.keep_keys.stale import StaleClaims
from pyredis.cluster.extensions.keep_keys.unheard import UnheardClaims
from pyredis.cluster.extensions.open_slots import OpenSlots
from pyredis.cluster.model.attachment import Extension
from pyredis.config import ha_extensions

EXTENSIONS: Final[tuple[type[Extension], ...]] = (
    # The order is that of the calls.
    Addresses,
    FullDisk,
    UnheardClaims,
    StaleClaims,
    KeptKeys,
    OpenSlots,
    FastDetection,
)
ha_extensions.check_registered(
    "cluster", ha_extensions.CLUSTER, [extension.name for extension in EXTENSIONS]
)
