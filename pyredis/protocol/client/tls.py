"""TLS for the blocking client, which imports this module only for a target that needs it."""

import functools
import ssl
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.protocol.client.blocking import Target

CONNECTION_LOST: Final = (ConnectionError, ssl.SSLEOFError)
"""The errors of a connection that the server has refused or closed, without or with TLS."""


def tls_context(target: Target) -> ssl.SSLContext:
    """Return the TLS settings for connecting to a target. Raises OSError."""
    contents = []
    for path in filter(None, (target.ca_file, target.cert_file, target.key_file)):
        with open(path, "rb") as file:  # the errors of ssl do not name the file
            contents.append(file.read())
    return _new_tls_context(target._replace(host="", port=0, password=""), *contents)


@functools.lru_cache(maxsize=8)
def _new_tls_context(target: Target, *contents: bytes) -> ssl.SSLContext:
    """Reading certificates costs more than connecting, so it is repeated only for new contents."""
    context = ssl.create_default_context(cafile=target.ca_file or None)
    # Python 3.13 sets this flag. It refuses the plain authorities that redis-cli accepts.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if target.insecure:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    if target.cert_file:
        context.load_cert_chain(target.cert_file, target.key_file or None)
    return context
