"""Connections between processes of one user, which find each other by a path.

On Unix the path is a Unix socket. On Windows it is a file with a TCP port of 127.0.0.1 and a
secret, which a client sends first. Either way, only those who may read the directory can connect.
"""

import os
import socket
import socketserver
import sys
from pathlib import Path
from typing import Final

_HOST: Final = "127.0.0.1"
_SECRET_BYTES: Final = 32
_SECRET_S: Final = 10.0

if sys.platform == "win32":
    import hmac

    class PrivateServer(socketserver.ThreadingTCPServer):
        """A server with a thread for each connection."""

        daemon_threads = True

        def __init__(self, path: Path, handler: type[socketserver.BaseRequestHandler]) -> None:
            """Listen at ``path``. Raises OSError."""
            super().__init__((_HOST, 0), handler)
            self._secret = os.urandom(_SECRET_BYTES)
            path.write_bytes(self._secret + b"%d" % self.server_address[1])

        def finish_request(self, request: socket.socket, address: object) -> None:  # type: ignore[override]
            """Run the handler, if the client knows the secret."""
            try:
                request.settimeout(_SECRET_S)
                secret = request.recv(_SECRET_BYTES)  # it is sent as one segment
                request.settimeout(None)
            except OSError:
                return
            if hmac.compare_digest(secret, self._secret):
                super().finish_request(request, address)

    def connect(path: Path) -> socket.socket:
        """Connect to the server at ``path``. Raises OSError if there is none."""
        content = path.read_bytes()
        link = socket.create_connection((_HOST, int(content[_SECRET_BYTES:] or 0)))
        link.sendall(content[:_SECRET_BYTES])
        return link

else:

    class PrivateServer(socketserver.ThreadingUnixStreamServer):
        """A server with a thread for each connection."""

        daemon_threads = True
        request_queue_size = socket.SOMAXCONN  # A full queue, as after Ctrl-Z, blocks ``connect``.

        def __init__(self, path: Path, handler: type[socketserver.BaseRequestHandler]) -> None:
            """Listen at ``path``. Raises OSError."""
            super().__init__(str(path), handler)

    def connect(path: Path) -> socket.socket:
        """Connect to the server at ``path``. Raises OSError if this user has none there."""
        if path.stat().st_uid != os.getuid():
            raise PermissionError(f"{path} belongs to another user")
        link = socket.socket(socket.AF_UNIX)
        try:
            link.connect(str(path))
        except OSError:
            link.close()
            raise
        return link
