"""The attachment points: all that the plain rules know about extensions.

``Cluster.extensions`` has the objects of the extensions that ``ha-extensions`` selects, and is
empty with ``none``. An extension overrides some of these methods, whose defaults change nothing.
"""

from typing import TYPE_CHECKING, ClassVar

from pyredis.base.timers import NEVER

if TYPE_CHECKING:
    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.events import ClusterDecision
    from pyredis.cluster.model.messages import Heartbeat, Message
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster


class Extension:
    """The base class of the extensions."""

    name: ClassVar[str]  # as in ``ha-extensions``

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    # Called around the rules (machine.py, view.py)

    def on_start(self) -> None:
        """Act once, when the node starts with the view from ``nodes.conf``."""

    def advance(self) -> int:
        """Act before the rules run, at each cron and after each change. Return a deadline."""
        return NEVER

    def intercept(self, link: Link, sender: KnownNode | None, message: Message) -> bool:
        """See a message before the rules do. Return True to keep it from them."""
        return False

    def on_decision(self, decision: ClusterDecision) -> None:
        """Take note of what a rule has just decided."""

    def on_link_lost(self, link: Link, node: KnownNode) -> None:
        """Handle the loss of our link to ``node``, or a failed attempt to open it."""

    # Called by the rules

    def extend_heartbeat(self, receiver: KnownNode, body: Heartbeat) -> Heartbeat:
        """Return the gossip and the ping extensions to send to ``receiver``."""
        return body

    def on_promotion(self, old: KnownNode) -> None:
        """Act after this node has replaced its primary ``old``."""

    def on_take_over(self, imported: int) -> None:
        """Act when this node claims the slots of an atomic migration."""

    def needs_sync(self) -> bool:
        """Return whether changes to ``nodes.conf`` must be durable before any reply is sent."""
        return False

    def withholds_epoch(self) -> bool:
        """Return whether our messages should claim our slots with config epoch 0 for now."""
        return False

    def before_claim(self, claimant: KnownNode, config_epoch: int, claimed: int) -> None:
        """Act before a claim to slots is judged."""

    def on_loss(self, claimant: KnownNode, lost: int, *, is_first_hand: bool) -> int:
        """Return those of the slots just ``lost`` to ``claimant`` whose keys may be deleted."""
        return lost

    def on_loaded(self, foreign: int) -> int:
        """Return those ``foreign`` slots whose keys this primary may delete at its start."""
        return foreign

    def may_follow(self, primary: KnownNode) -> bool:
        """Return whether this node, whose shard has no slots left, may copy ``primary``."""
        return True
