"""Redis Cluster: slots, gossip and elections. Start with README.md."""
