"""Tests of ``pyredis.testing``."""
