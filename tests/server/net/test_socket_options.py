"""What the system may refuse or reorder when a socket is set up."""

import socket
import ssl

from pyredis.base.system.sockets import tune
from pyredis.protocol.client.blocking import Target
from pyredis.protocol.client.tls import _new_tls_context
from pyredis.server.net.listeners import listen_tcp


def test_a_name_with_both_kinds_of_address_stands_for_ipv4(monkeypatch):
    found = [
        (socket.AF_INET6, socket.SOCK_STREAM, 0, "", ("::1", 0, 0, 0)),
        (socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", 0)),
    ]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *arguments, **options: found)
    (listener,) = listen_tcp(("localhost",), 0, 1)
    with listener.sock as sock:
        assert sock.getsockname()[0] == "127.0.0.1"


def test_a_keepalive_time_beyond_the_limit_of_the_system_is_no_error():
    with socket.socket() as sock:
        tune(sock, 40_000)
        assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    tune(sock, 300)  # A closed socket refuses every option.


def test_tools_accept_an_authority_that_strict_checking_refuses(monkeypatch):
    """Python 3.13 checks strictly by default."""
    context = ssl.create_default_context()
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    monkeypatch.setattr(ssl, "create_default_context", lambda cafile: context)
    _new_tls_context.__wrapped__(Target(tls=True))
    assert not context.verify_flags & ssl.VERIFY_X509_STRICT
