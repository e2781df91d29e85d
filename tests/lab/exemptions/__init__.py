"""Simulated runs at the edge of what the lab's checks accept.

An *exemption* is a situation in which a check accepts an outage or a loss, because Redis' algorithm
cannot avoid it there. One that is too wide hides bugs, and no passing run shows that. So each test
here runs the servers with a planted bug, in a situation that lacks only one condition of an
exemption, and expects the check to fail. Its docstring states the exemption.

A new exemption needs such a test. Widen the exemption once, to see that the test then fails.
"""
