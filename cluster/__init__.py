"""Redis Cluster: slots, gossip and elections.

docs/chapters/slots.md and docs/chapters/gossip.md explain the algorithms. The problem for the code
is that no node has the true state of the cluster. Each node has only its own *view*, and the views
must converge although messages are delayed and nodes restart. So the rules are functions of one
view, and do no I/O. They return actions, which a *driver* performs. These invariants hold:

1. In one view, a slot has at most one owner. Only ``model/table.py`` records a change of owner.
2. A slot passes to another claimant only if the claim has a larger config epoch, or the owner has
   given the slot up. An operator's command can override this.
3. A voter votes at most once in an epoch, and its vote is on the disk before it is sent.
4. Only ``rules/epochs.py`` changes an epoch, so that file alone shows when an epoch is saved.

Read ``rules/`` first; each folder lists its files.

    rules/            the algorithm, as functions of a node's view
    model/            that view, the messages, and the decisions
    extensions/       the changes that ``ha-extensions`` selects
    machine.py        the state machine, which applies the rules to messages and timers
    configuration.py  nodes.conf
    migration/        atomic slot migration
    server/           the commands, and the state machine inside a data node

``pyredis/lab/cluster/`` runs whole clusters in the simulator. Some names differ from Redis':

    Cluster, KnownNode, Link                         clusterState, clusterNode, clusterLink
    Message, Header, message_flags                   clusterMsg, its header, mflags
    current_epoch, config_epoch, last_vote_epoch     currentEpoch, configEpoch, lastVoteEpoch
    ping_pending_since_ms, pong_ms, last_message_ms  ping_sent, pong_received, data_received
    voter                                            a master with at least one slot
"""
