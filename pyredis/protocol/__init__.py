"""The wire protocol (RESP), for servers and clients, and command metadata.

A connection delivers bytes in pieces of any size, from a peer that may send anything. This package
turns those bytes into requests, and turns Python values into replies. docs/chapters/requests.md
explains how RESP marks the end of a request.

Invariants:

* A parser never waits for input. It keeps an incomplete request, and goes on from that position
  when more bytes arrive.
* Keys and values stay ``bytes``. They are never decoded, so they may hold any data.
* A reply's encoding depends on the Python type of its value, and never on the content. So the same
  handler serves clients of RESP2 and of RESP3.
* A faster form gives the same result as its plain form. Only ``requests.py`` rejects malformed
  requests; the faster parsers leave such input to it.

In reading order:

    resp.py       reply values and their encoding
    requests.py   parses requests
    client/       parses replies; a blocking client
    specs/        the arity, flags, keys and documentation of commands, for each announced release

``fast_replies.py`` is a faster form of ``resp.py``, and ``pipelines.py`` and ``short_arguments.py``
are faster forms of ``requests.py``. Skip them at first reading. The other modules handle quoting,
glob patterns, numbers, hash slots and the lines of CLUSTER NODES.
"""
