"""Programs with known bugs, which ``pyredis.testing`` must expose; see ``__main__.py``."""
