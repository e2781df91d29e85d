"""Redis Cluster: slots, gossip and elections.

docs/chapters/slots.md and docs/chapters/gossip.md explain the algorithms.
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
