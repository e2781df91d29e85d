"""Public test suites that start redis-server or a container; see ``__main__.py``."""
