"""Running scenarios: one simulation, many random ones, and minimizing a failing one."""
