"""Tests of the exercise own-failover, its right and wrong solutions, and a second judge."""
