"""Search: secondary indexes on hashes and JSON documents, and the FT.* commands that query them.

A *document* is the value of a key. An index has a *schema*, which names the *fields* of its
documents that can be searched. Each kind of field has a data structure that maps values to the
documents that have them. A query is a tree whose leaves look up such sets of documents, and whose
inner nodes intersect, unite or complement them. The documents that remain are the *hits*.

README.md follows a document and a query through the modules.

Sources: Manning, Raghavan and Schütze, "Introduction to Information Retrieval" (2008); redis.io,
"Redis Query Engine"; the replies of RediSearch 2.10; the behavior of Redis 8.8.
"""
