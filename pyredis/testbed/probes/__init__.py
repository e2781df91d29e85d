"""Probes, which report the decisions of pyredis processes and partition their network.

- ``__main__.py``: the entry point of a node with a probe
- ``probe.py``: sends the node's reports, and receives the routes
- ``links.py``: holds and delays the traffic on the node's links to other nodes
- ``hub.py``: the other end of all probes; it orders their reports by time
- ``raft_rules.py``: loads a student's rules for a member of a Raft group
"""
