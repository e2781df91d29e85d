"""The building blocks of the RDB format, which do not depend on any data type.

Suggested reading order: ``lzf`` (compression), ``encoding`` (lengths and strings), ``listpack`` and
``legacy`` (compact encodings of small collections), ``repeated`` and ``blocks`` (compact encodings
that expand greatly or are malformed), ``codes`` (versions and type numbers), and ``module_data``
(values of Redis modules).

``pyredis.data.datatypes`` encodes values with them, and ``pyredis.persistence.rdb`` whole files.
"""
