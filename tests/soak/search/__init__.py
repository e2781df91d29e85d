"""A dumb twin of search, and random runs that compare it with groups of servers."""
