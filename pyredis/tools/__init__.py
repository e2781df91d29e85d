"""Command-line tools for operators. See README.md."""
