"""Runs commands for sessions, in batches. Start with README.md."""
