"""Groups of in-process nodes (``SentinelGroup``, ``RaftGroup``, ``Cluster``), and their network."""
