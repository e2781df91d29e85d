"""What "Redis 8.8" means beyond commands: introspection, file syntax, Lua's globals and DEBUG.

Each test derives its expectation from the reference, so what a newer one adds fails here until it
is implemented, or listed in ``compat/omissions.py``. ``tests/protocol/specs/test_specs.py`` does
the same for the flags, ACL categories and key specs of every command.
"""
