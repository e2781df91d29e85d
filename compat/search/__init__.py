"""Checks search against recorded replies of Redis and the suites of client libraries."""
