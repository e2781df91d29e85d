"""A brute-force reference of search, and random runs that compare it with groups of servers."""
