"""The rules of the Sentinel protocol: failure detection, leader election and failover."""
