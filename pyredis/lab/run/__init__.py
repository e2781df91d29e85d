"""Running scenarios: one simulation, campaigns over many seeds, and shrinking."""
