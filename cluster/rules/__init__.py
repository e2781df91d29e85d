"""The rules of the cluster protocol: gossip, failure detection, elections and slot claims."""
