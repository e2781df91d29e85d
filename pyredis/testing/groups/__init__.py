"""Groups of in-process nodes (``SentinelGroup``, ``RaftGroup``, ``Cluster``), and their network.

All nodes share the lock and the clock. Their links are queues in memory, drained before the lock is
released, so a write is replicated before the next command. A partition or a lag holds a queue back.
"""
