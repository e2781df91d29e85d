"""Count-min sketches: approximate counts of the items in a stream, in a fixed amount of memory.

A sketch is a matrix of counters with d rows of width w. An item has one counter in each row, chosen
by hashing, and increments all of them. Other items only add to these counters, so the smallest is
the best estimate, and is never too low. With a total count N, a counter is too high by N/w on
average, so by more than 2N/w with a probability of at most 1/2, and all d are with at most 2^-d.

Sources: Cormode and Muthukrishnan, "An improved data stream summary: the count-min sketch and its
applications" (2005); redis.io, "Count-min sketch".
"""
