"""Joins an engine and its components into a node; INFO; shutdown."""
