"""Programs with known bugs, as the judge of ``pyredis.testing``; see ``__main__.py``."""
