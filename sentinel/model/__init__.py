"""The state of a Sentinel and its input and output, without the protocol rules."""
