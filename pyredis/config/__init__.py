"""The table of all directives, redis.conf, and CONFIG REWRITE."""
