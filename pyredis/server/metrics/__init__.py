"""Prometheus metrics on an optional HTTP port (``metrics-port``; see docs/tools.md).

    samples.py     the values that a scrape returns
    info.py        samples from INFO, under the names that redis_exporter gives them
    failovers.py   the number, duration and reason of failovers, which INFO does not have
    endpoint.py    the HTTP listener; the only module that needs prometheus_client

Sentinel and the cluster add samples of their own, in ``sentinel/server/metrics.py`` and
``cluster/server/metrics.py``.
"""
