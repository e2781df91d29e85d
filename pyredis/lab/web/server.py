"""A small HTTP server for the lab's pages: the files of ``static/`` and one JSON endpoint.

    with WebServer(handle, entry="app/main.js") as server:
        print(server.url)
        server.serve_forever()

``POST /api`` passes a JSON object to ``handle`` and returns its result. Four measures keep other
machines, other users of this machine and other pages in the same browser out:

* The server listens on 127.0.0.1 only.
* ``/api`` requires a random token, which only ``url`` contains. The static files are not secret.
* The Host header must name the loopback interface, which defeats DNS rebinding.
* An Origin header must be the server's own.
"""

import json
import secrets
import socketserver
import sys
import threading
from collections.abc import Callable
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import PurePosixPath
from typing import Any, Final

from pyredis.base.system.sockets import NEEDS_REUSE_ADDRESS
from pyredis.lab.web.page import POLICY, app_files

Handler = Callable[[dict[str, Any]], dict[str, Any]]
"""Answers a request. By convention, a failure is ``{"error": "one sentence"}``."""

_REQUEST_MAX_BYTES: Final = 1 << 20
_CONTENT_TYPES: Final = {
    ".css": "text/css",
    ".html": "text/html",
    ".js": "text/javascript",
    ".json": "application/json",
}


class WebServer(socketserver.ThreadingTCPServer):
    """Serves one page. ``handle`` is called from the server's threads, one call at a time."""

    daemon_threads = True
    allow_reuse_address = NEEDS_REUSE_ADDRESS
    request_queue_size = 64

    def __init__(
        self, handle: Handler, entry: str, title: str = "pyredis lab", port: int = 0
    ) -> None:
        """Listen on ``port``, or on a free one. Raises OSError.

        ``entry`` is the page's JavaScript module, relative to ``static/``.
        """
        super().__init__(("127.0.0.1", port), _Connection)
        self.port: int = self.server_address[1]
        self.token = secrets.token_urlsafe(24)
        self._tickets: set[str] = set()  # the unused paths of ``single_use_url``
        self.files = app_files(entry, title)
        self._handle = handle
        self._lock = threading.Lock()

    @property
    def url(self) -> str:
        """The address of the page, with the token."""
        return f"http://127.0.0.1:{self.port}/?token={self.token}"

    def single_use_url(self) -> str:
        """Return an address that redirects to ``url`` once.

        It is for a browser's command line, which other users of the machine can read.
        """
        path = f"/open/{secrets.token_urlsafe(24)}"
        self._tickets.add(path)
        return f"http://127.0.0.1:{self.port}{path}"

    def redeem(self, path: str) -> bool:
        """Return whether a path is that of an unused ``single_use_url``, and invalidate it."""
        try:
            self._tickets.remove(path)
        except KeyError:
            return False
        return True

    def start(self) -> None:
        """Serve in a background thread until ``shutdown`` is called."""
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def shutdown(self) -> None:
        """Stop serving, and wait for a running call of ``handle``, which is then the last.

        A simulation changes settings of the whole process, so it must not overlap a later one.
        """
        super().shutdown()
        with self._lock:
            # The connections that are already open can still deliver requests.
            self._handle = lambda _: {"error": "The server has stopped."}

    def answer(self, request: dict[str, Any]) -> bytes:
        """Return the handler's response as JSON."""
        with self._lock:
            return json.dumps(self._handle(request), separators=(",", ":")).encode()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Print the traceback of a failed request, unless the browser has merely disconnected."""
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)


class _Connection(BaseHTTPRequestHandler):
    """The requests of one connection."""

    server: WebServer
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    timeout = 60

    def do_GET(self) -> None:
        """Send a static file."""
        name = self.path.partition("?")[0].removeprefix("/") or "index.html"
        if self._is_foreign():
            self._refuse(HTTPStatus.FORBIDDEN, "This server answers only its own page.")
        elif self.server.redeem(self.path):
            self._send(HTTPStatus.SEE_OTHER, ".html", b"", location=self.server.url)
        elif name.startswith("open/"):
            self._refuse(HTTPStatus.FORBIDDEN, "Open the address that the command has printed.")
        elif name not in self.server.files:
            self._refuse(HTTPStatus.NOT_FOUND, "There is no such file.")
        else:
            self._send(HTTPStatus.OK, PurePosixPath(name).suffix, self.server.files[name])

    def do_POST(self) -> None:
        """Answer a request to the API."""
        token = self.headers.get("Authorization", "").encode()
        length = self.headers.get("Content-Length", "")
        if self._is_foreign():
            self._refuse(HTTPStatus.FORBIDDEN, "This server answers only its own page.")
        elif not secrets.compare_digest(token, f"Bearer {self.server.token}".encode()):
            self._refuse(HTTPStatus.FORBIDDEN, "Open the address that the command has printed.")
        elif self.path != "/api":
            self._refuse(HTTPStatus.NOT_FOUND, "There is no such file.")
        elif not (length.isdecimal() and len(length) < 10 and int(length) <= _REQUEST_MAX_BYTES):
            self._refuse(HTTPStatus.BAD_REQUEST, "A request needs a length of at most 1 MB.")
        elif (request := _parse_object(self.rfile.read(int(length)))) is None:
            self._refuse(HTTPStatus.BAD_REQUEST, "A request must be a JSON object.")
        else:
            self._send(HTTPStatus.OK, ".json", self.server.answer(request))

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing: request lines contain the token."""

    def _is_foreign(self) -> bool:
        # The port is not compared, so that it can be forwarded by SSH.
        host = self.headers.get("Host", "")
        is_loopback = host.partition(":")[0] in ("127.0.0.1", "localhost")
        return not is_loopback or self.headers.get("Origin") not in (None, f"http://{host}")

    def _refuse(self, status: HTTPStatus, message: str) -> None:
        self.close_connection = True  # the request's body may be unread
        self._send(status, ".json", json.dumps({"error": message}).encode())

    def _send(self, status: HTTPStatus, suffix: str, body: bytes, location: str = "") -> None:
        self.send_response(status)
        if location:
            self.send_header("Location", location)
        self.send_header("Content-Type", f"{_CONTENT_TYPES[suffix]}; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Content-Security-Policy", f"{POLICY}; frame-ancestors 'none'")
        self.send_header("Cache-Control", "no-store")
        self.send_header("Referrer-Policy", "same-origin")
        self.send_header("X-Content-Type-Options", "nosniff")
        if self.close_connection:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)


def _parse_object(data: bytes) -> dict[str, Any] | None:
    try:
        value = json.loads(data)
    except ValueError, RecursionError:
        return None
    return value if isinstance(value, dict) else None
