"""The runner of ``make test-long``, and its table of jobs."""
