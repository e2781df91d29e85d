"""The wire protocol (RESP), for servers and clients, and command metadata.

    resp.py    parses requests and encodes replies
    client/    parses replies; a blocking client
    specs/     the arity, flags, keys and documentation of commands, for each announced release

The other modules handle quoting, glob patterns, numbers, hash slots and the lines of CLUSTER NODES.
"""
