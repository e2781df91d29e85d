"""``pyredis backup``: backups of a running node, and shipping its AOF to object storage."""
