"""One ``DataType`` class for each Redis data type: how to save, copy and measure its values.

``pyredis.data.structures`` has the data structures, and ``pyredis.commands.data`` their commands.
The rest of the server (TYPE, COPY, memory accounting, lazy freeing, DEBUG DIGEST, RDB files, DUMP,
AOF rewrites, the tools) looks up the value's ``DataType`` with ``registry.type_of``.

Reading order: ``base`` (the interface), ``lists`` (a typical type), ``registry``, and
``module_type`` (the base class for a new type).
"""
