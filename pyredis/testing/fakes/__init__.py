"""The replacement for fakeredis: clients that reach a server without a socket or a thread.

Only the socket is replaced, so redis-py's handshake, parser and retries run as in production.
"""
