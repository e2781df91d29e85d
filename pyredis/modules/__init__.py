"""JSON, search, time series and the other types that Redis has as modules.

Each family is imported on first use; see README.md.
"""
