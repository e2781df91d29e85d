"""Command-line tools for operators; see README.md. They do real I/O."""
