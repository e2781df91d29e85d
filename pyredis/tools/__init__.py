"""Command-line tools for operators; see README.md. Like ``pyredis.net``, they do real I/O."""
