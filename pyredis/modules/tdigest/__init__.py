"""t-digests: approximate quantiles of a stream of numbers, most accurate near the extremes.

A digest groups neighboring values into *centroids*, each a mean and a weight, and interpolates
between them. With compression δ, a centroid at quantile q may hold a share of at most
π·sqrt(q(1-q))/δ of all values. So centroids are small in the tails, and there are between δ and 2δ
of them. That share is also the typical bound on the error of a rank, but it is not guaranteed for
every order of input. New values wait in a buffer, which is merged into the centroids when full.

Reads never merge, since a replica does not see them and would end up with different centroids.

Sources: Dunning and Ertl, "Computing extremely accurate quantiles using t-digests" (2019), with the
scale function k1; redis.io, "t-digest".
"""
