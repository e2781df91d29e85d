"""Bloom filters: sets that need about 10 bits an item, and sometimes contain one by mistake.

Adding an item sets k bits of a table of m bits, chosen by hashing. An item is reported as present
if all its bits are set. So there are no false negatives, and after n items the probability of a
false positive is p = (1 - e^(-kn/m))^k. For a given p, k = log2(1/p) needs the fewest bits.

A table cannot be resized, because the items are gone. A *scalable* filter adds a larger table when
the newest is full, and a lookup tries all of them. Their error rates are p/2, p/4, p/8 ..., so the
total stays below p.

Sources: Bloom, "Space/time trade-offs in hash coding with allowable errors" (1970); Almeida et al.,
"Scalable Bloom filters" (2007); redis.io, "Bloom filter".
"""
