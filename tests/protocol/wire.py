"""Sending raw bytes to a server process."""

import socket


def exchange(port: int, data: bytes) -> bytes:
    """Send data to a server, half-close, and return everything it replies."""
    with socket.create_connection(("127.0.0.1", port), timeout=10) as connection:
        try:
            connection.sendall(data)
            connection.shutdown(socket.SHUT_WR)
        except OSError:
            pass  # closed by the server already
        out = b""
        try:
            while piece := connection.recv(65536):
                out += piece
        except ConnectionResetError:
            pass
        return out
