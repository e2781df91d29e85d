"""The client side of the Redis protocol, for Sentinel, the lab, the tools and the tests.

    replies.py    an incremental parser for RESP2 and RESP3 replies
    info.py       parsers for INFO and for other replies that consist of named fields
    blocking.py   a blocking client, with TLS, authentication, pipelines and timeouts
    tls.py        its TLS settings

Only the last two do I/O. This file imports nothing, so that core code can use the parsers
without loading ``socket`` and ``ssl``.
"""
