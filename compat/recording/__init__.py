"""A recording of Redis' answers, with which the differential test runs without Redis."""
