"""Arrays: strings at numbered positions from 0 to 2^64 - 2, most of which may be empty.

Unlike in a list, an element keeps its index when others are added or deleted. An array also has a
*cursor*, the index of the next insertion, which makes it a log or a ring buffer.

The index space is divided into *slices* of equal size, as a page table divides an address space.
Only slices with elements exist, so memory and the cost of a range depend on the number of elements,
not on their indexes. A sorted directory finds a slice, and a binary search in the slice's 16-bit
offsets finds the element. Redis has a second, dense layout for full slices. Here that would save
two bytes per element, next to the 56 of a short Python string.

In Redis, arrays are a core type rather than a module: they have their own RDB type number and their
own class of keyspace notifications.

Sources: redis.io, "Redis arrays"; the replies and files of Redis 8.8.
"""
