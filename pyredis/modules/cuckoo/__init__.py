"""Cuckoo filters: approximate sets, like Bloom filters, from which items can also be deleted.

An item is stored as a *fingerprint* of one byte, in one of two buckets. The second bucket is the
first XOR a hash of the fingerprint, so either can be computed from the other without the item. If
both are full, a fingerprint is moved to its other bucket, which may displace another, and so on. If
that does not end, a new table is added. A lookup compares 2b fingerprints in each table with
buckets of size b, so the probability of a false positive is at most 2b/255 for each table.

Deleting an item that was never added may remove the fingerprint of another.

Sources: Fan et al., "Cuckoo filter: practically better than Bloom" (2014); redis.io, "Cuckoo
filter".
"""
