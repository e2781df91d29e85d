"""The network of a scenario on real processes, in which each server is behind a proxy.

- ``addresses.py``: two loopback addresses for each host
- ``proxy.py``: blocks, delays and resets the connections to one port
- ``network.py``: all proxies, and the connections of the scenario's clients
"""
