"""Optional changes to Redis' algorithm, which the directive ``ha-extensions`` selects by name.

Each module begins with the situation in which Redis loses data or stays down, and names the
scenario that shows it. ``model/attachment.py`` has the points at which they are attached.
"""

from typing import Final

from pyredis.config import ha_extensions
from pyredis.sentinel.coordinated import CoordinatedFailover
from pyredis.sentinel.extensions.addresses import Addresses
from pyredis.sentinel.extensions.best_copy import BestCopy
from pyredis.sentinel.extensions.early_demotion import EarlyDemotion
from pyredis.sentinel.model.attachment import Extension
from pyredis.sentinel.model.group import Group

EXTENSIONS: Final[tuple[type[Extension], ...]] = (
    # The order is that of the calls.
    BestCopy,
    Addresses,
    EarlyDemotion,
)
ha_extensions.check_registered(
    "sentinel", ha_extensions.SENTINEL, [extension.name for extension in EXTENSIONS]
)


def attach(group: Group) -> None:
    """Give a group the extensions that the settings select. Those that it has keep their state."""
    selected = [
        extension
        for extension in EXTENSIONS
        if extension.name in group.shared.settings.ha_extensions
    ]
    present = {type(extension): extension for extension in group.extensions.active}
    # SENTINEL FAILOVER COORDINATED uses the same points, but only acts on that command.
    kinds: list[type[Extension]] = [CoordinatedFailover, *selected]
    group.extensions.active = [present.get(kind) or kind(group) for kind in kinds]
    group.schedule_rules()
