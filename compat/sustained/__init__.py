"""Whether a server keeps up with the work that it accepts, on pyredis and on Redis."""
