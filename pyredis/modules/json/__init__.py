"""JSON documents as values, with commands that read and change their parts.

A document is kept as a tree of dicts, lists and scalars, so a change costs time in proportion to
the part that it changes. A *path* selects parts. A path that starts with ``$`` is a JSONPath query
and yields a list of matches; any other is a *legacy path*, and yields one value or an error.

Reading order: ``text`` (parsing and printing), ``document`` (the tree and its limits), ``paths``
(paths of names and indexes), ``budget``, ``queries`` and ``selectors`` (all other paths),
``reads``, ``editing`` and ``writes``.

Sources: RFC 8259 (JSON), RFC 9535 (JSONPath), RFC 7396 (JSON Merge Patch); redis.io, "JSON".
"""
