"""Redis' own Tcl tests of Sentinel, cluster and replication, run on redis-server and on pyredis."""
