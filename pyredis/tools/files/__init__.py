"""``pyredis rdb`` and ``check-aof``: read and repair files without a server."""
