"""Time series: samples of a timestamp and a number, with retention, downsampling and labels.

Samples mostly arrive in order, and neighbors are similar. So a series is a sorted list of chunks
that compress well, and retention drops whole chunks from its front (``samples.py``). A query
divides time into *buckets* of equal duration and reduces each to one number (``aggregation.py``).
A *compaction rule* does the same continuously, and stores the results in a second series, which can
be kept for much longer (``compaction.py``). An inverted index finds series by label
(``labels.py``). Files have the format of Redis (``datatype.py``).

Sources: Pelkonen et al., "Gorilla: a fast, scalable, in-memory time series database" (2015);
redis.io, "Time series".
"""
