"""The replacement for fakeredis: clients that reach a server without a socket or a thread."""
