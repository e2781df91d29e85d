"""The Sentinel server: commands, replies and the process around the state machine."""
