"""Groups of in-process nodes: ``SentinelGroup`` and ``Cluster``, and the network between them."""
