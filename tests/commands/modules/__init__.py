"""Tests of the command families in ``pyredis.commands.modules``."""
