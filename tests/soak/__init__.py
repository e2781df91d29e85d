"""Long-running checks: fuzzers, crash tests and failover loops. See ``python -m tests.soak``."""
