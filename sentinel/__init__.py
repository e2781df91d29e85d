"""Sentinel: detects a failed primary and replaces it. Start with README.md."""
