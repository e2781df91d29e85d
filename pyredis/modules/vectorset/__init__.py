"""Vector sets: named vectors, searched by their cosine similarity to a query.

A vector is scaled to length 1, so that the cosine is a dot product, and is then *quantized* to 8
bits or to 1 bit per component, or kept as floats. REDUCE first projects it to fewer dimensions
(``vectors.py``). An element may have JSON attributes, which a search can filter (``filters.py``).

**The search is exact**: VSIM compares the query with every vector, in O(N * D) for N elements of D
dimensions. Redis instead walks an HNSW graph, which takes O(log N) steps and may miss neighbors.
Its files contain that graph, and it cannot rebuild one. So each set maintains a graph here too
(``graph.py``), only for VLINKS and for a Redis that loads the set.

Sources: Malkov and Yashunin, "Efficient and robust approximate nearest neighbor search using
Hierarchical Navigable Small World graphs" (2016); Charikar, Chen and Farach-Colton, "Finding
frequent items in data streams" (2002); redis.io, "Redis vector sets"; the files of Redis 8.8.
"""
