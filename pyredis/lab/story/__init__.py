"""The story of a run: a record of its messages, node states, decisions, outages and losses."""
