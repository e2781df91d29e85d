"""The table of all directives, redis.conf, and CONFIG REWRITE.

A *directive* is one setting, such as ``maxmemory``. Its value can come from a file, from the
command line or from CONFIG SET, and CONFIG GET and CONFIG REWRITE turn it into text again. All
these ways must agree on the names, types and ranges, so they all use one table. docs/defaults.md
explains the defaults that differ from Redis'.

Invariants:

* Each directive is declared once, in ``table.py``, with its type, default and range.
* A directive only stores a value. The component that reads the value defines its effect, and
  subscribes to the directive if it must react to a change.
* CONFIG SET changes all of the given directives or none. If a subscriber rejects a value, the old
  values are restored.
* Each server has its own ``Config``, so one process can hold servers with different settings.

In reading order:

    table.py          the declarations of all directives
    kinds.py          the value types, which convert between words and values
    checks.py         the validators of string directives
    config.py         the values of one server, CONFIG GET and CONFIG SET
    file.py           reads redis.conf and the command line, and rewrites the file
    redis_values.py   Redis' defaults, which tests and lessons use where those of pyredis are safer
    ha_extensions.py  selects changes to Redis' failover algorithms
"""
