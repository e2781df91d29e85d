"""The outside judges of search: recorded replies of Redis, and the suites of client libraries."""
