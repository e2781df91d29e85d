"""Top-K: the k most frequent items of a stream, found with the HeavyKeeper algorithm.

As in a count-min sketch, an item has one bucket in each row of a matrix. But a bucket counts only
one item, identified by a fingerprint. Any other item that arrives there decrements the count c with
probability decay^c, and takes the bucket over when it reaches zero. So rare items displace each
other, while a frequent item soon becomes almost impossible to displace. The estimate is the largest
count in an item's buckets, and is never too high unless fingerprints collide. A min-heap holds the
k items with the largest estimates.

Each write chooses a seed for its random numbers, and is propagated with it, so replicas agree.

Sources: Gong et al., "HeavyKeeper: an accurate algorithm for finding top-k elephant flows" (2018);
redis.io, "Top-K".
"""
