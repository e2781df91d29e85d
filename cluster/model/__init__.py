"""The state of a cluster node and the messages of the bus, without the protocol rules."""
