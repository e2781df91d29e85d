"""Let no claim win that we wrote to disk before a crash, and that nobody has heard.

The target of a migration takes a config epoch without a vote. If it dies before its message
leaves, the source goes on serving the slots, and a replica may win an election with the same epoch.
In Redis the target then returns, and its old claim can erase the newer data of both.

So a restarted primary first *listens*. It claims its slots with epoch 0, which wins nothing, until
it has heard all nodes, or for two seconds after it has heard a majority. Meanwhile it gives up

1. the slots that one of its replicas now claims, even with an equal epoch; and
2. each *doubtful* slot that another primary still claims. Those of an atomic move are doubtful
   until a node answers the target after its claim, and all slots are once it has been replaced.
"""

from typing import TYPE_CHECKING, Final

from pyredis.base.quorum import majority
from pyredis.base.timers import NEVER
from pyredis.cluster.model import events, messages, slots
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules import claims, epochs, roles

if TYPE_CHECKING:
    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster

LISTEN_MS: Final = 2000


class _Listening:
    """What a restarted primary has claimed in its file, and what it has heard since."""

    def __init__(self, myself: KnownNode) -> None:
        self.config_epoch = myself.config_epoch
        self.slots = myself.slots
        self.claims: dict[KnownNode, int] = {}  # the slots in each node's answer to our ping
        self.successor: KnownNode | None = None
        self.end_ms = NEVER


class UnheardClaims(Extension):
    """Holds back the claim of a restarted primary until it knows what has happened meanwhile."""

    name = "keep-keys"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._listening: _Listening | None = None
        self._claimed_ms = 0  # when the last atomic move to this node ended

    def on_take_over(self, imported: int) -> None:
        """Mark the slots as doubtful, in the same write of ``nodes.conf`` as their claim."""
        self.cluster.unheard_slots |= imported
        self._claimed_ms = self.cluster.now_ms

    def on_start(self) -> None:
        """Begin to listen."""
        if self.cluster.myself.slots:
            self._listening = _Listening(self.cluster.myself)
            self.cluster.changed()

    def withholds_epoch(self) -> bool:
        """Return whether this node is listening."""
        return self._listening is not None

    def intercept(self, link: Link, sender: KnownNode | None, message: messages.Message) -> bool:
        """Note the answers to our pings, and look for a successor."""
        cluster, listening = self.cluster, self._listening
        if sender is None:
            return False
        header, body = message.header, message.body
        # A node that answers on our link has closed the link of our last process. So no claim from
        # before the restart can still reach it.
        is_answer = message.type == messages.PONG and link.peer is sender
        if listening is None:
            if cluster.unheard_slots and is_answer and cluster.now_ms > self._claimed_ms:
                cluster.unheard_slots = 0
                cluster.save()
            return False
        if is_answer:
            listening.claims[sender] = 0 if header.is_replica else header.slots
            cluster.schedule_rules()
        if isinstance(body, messages.Update) and body.node_id in cluster.nodes:
            self._accept_successor(
                listening, cluster.nodes[body.node_id], body.config_epoch, body.slots
            )
        elif not header.is_replica:
            self._accept_successor(listening, sender, header.config_epoch, header.slots)
        return False

    def _accept_successor(
        self, listening: _Listening, node: KnownNode, config_epoch: int, claimed: int
    ) -> None:
        """Case 1: if one of our replicas claims our slots as a primary, it has replaced us."""
        cluster, myself = self.cluster, self.cluster.myself
        lost = claimed & myself.slots
        if not lost or node.primary is not myself or config_epoch < myself.config_epoch:
            return
        listening.successor = node
        if config_epoch == myself.config_epoch:  # A larger one wins by the plain rules.
            roles.set_primary_of(cluster, node, None)
            epochs.observe_config_epoch(cluster, node, config_epoch)
            self._withdraw(listening, node, lost)

    def _withdraw(self, listening: _Listening, claimant: KnownNode, lost: int) -> None:
        cluster = self.cluster
        cluster.emit(events.ClaimWithdrawn(slots.describe(lost), claimant.id))
        cluster.assign(lost, claimant)
        if listening.successor is not None and claims.may_follow(cluster, listening.successor):
            roles.become_replica(cluster, listening.successor, events.RoleReason.LOST_LAST_SLOT)
        else:
            claims.give_up(cluster, claimant, lost)

    def _doubtful(self, listening: _Listening) -> int:
        owned = self.cluster.myself.slots
        return owned if listening.successor is not None else owned & self.cluster.unheard_slots

    def advance(self) -> int:
        """Case 2: give up the doubtful slots that others claim. Then decide whether to speak."""
        cluster, listening = self.cluster, self._listening
        if listening is None:
            return NEVER
        for node, claimed in listening.claims.items():
            is_primary = node.id in cluster.nodes and not node.is_replica
            if is_primary and (lost := claimed & self._doubtful(listening)):
                self._withdraw(listening, node, lost)
        if self._has_new_claim(listening) or self._has_heard_enough(listening):
            self._listening = None
            cluster.must_announce = True
            cluster.changed()
        return listening.end_ms if listening.end_ms > cluster.now_ms else NEVER

    def _has_new_claim(self, listening: _Listening) -> bool:
        """Return whether a command or a change of role has replaced the claim from the file."""
        myself = self.cluster.myself
        has_gained = bool(myself.slots & ~listening.slots)
        return not myself.slots or has_gained or myself.config_epoch != listening.config_epoch

    def _has_heard_enough(self, listening: _Listening) -> bool:
        cluster = self.cluster
        heard = {cluster.myself, *listening.claims}
        if heard.issuperset(cluster.nodes.values()):
            return True
        silent = [node for node in cluster.voters() if node not in heard]
        count = len(cluster.voters())
        if listening.end_ms == NEVER and count - len(silent) >= majority(count):
            listening.end_ms = cluster.now_ms + LISTEN_MS
        # Only its source can say whether a doubtful slot is ours.
        is_awaited = any(node.health is not Health.FAIL for node in silent)
        return cluster.now_ms >= listening.end_ms and not (is_awaited and self._doubtful(listening))
