"""Atomic slot migration (CLUSTER MIGRATION). Start with README.md."""
