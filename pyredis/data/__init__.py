"""What a server stores, from single values to databases.

A key is more than an entry in a dict. It may have a TTL, eviction needs its last use, clients may
watch it or wait for it, and the replicas must learn of its changes. Hundreds of commands could not
each keep all that consistent, so ``Database`` does it for them. docs/chapters/memory.md explains
expiry and eviction, and README.md describes the data types and how they use memory.

Invariants (``Database._check`` asserts the first two):

* Every key has access data for LRU or LFU, and only an existing key has a TTL. So keys are added
  and deleted through the methods of ``Database``, and never in its dict.
* A list, set, hash or sorted set is never empty. Its key is deleted with its last element.
* An ordinary client's lookup never finds an expired key, even if that key is still stored.
* A handler reports each write with ``Database.changed``. WATCH, notifications and propagation all
  follow from that report.
* Two values never share a container, because lazy freeing empties the containers of a value.

In reading order:

    keyspace/database.py   one database: lookups, writes and lazy expiry
    keyspace/keyspace.py   what the databases share: the time, counters and settings
    keyspace/unit.py       the effects of one command, transaction or script
    keyspace/expiry.py     the active expire cycle
    structures/            the data structures, which know nothing of databases
    datatypes/             how the values of each type are copied, measured and saved
    codec/                 the building blocks of the RDB format
"""
