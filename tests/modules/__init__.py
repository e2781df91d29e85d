"""Tests of the command families in ``pyredis.modules``."""
