"""Tests of the grader of own-raft."""
