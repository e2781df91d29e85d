"""The HTTP server of the lab's pages."""

import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from http.client import HTTPConnection, HTTPResponse
from typing import Any

import pytest

from pyredis.lab.web.server import WebServer


@pytest.fixture(scope="module")
def server() -> Iterator[WebServer]:
    with WebServer(lambda request: {"echo": request}, "app/http.js", "<b>") as server:
        server.start()
        yield server
        server.shutdown()


def send(
    server: WebServer, path: str, body: bytes | None = None, **headers: str
) -> tuple[HTTPResponse, bytes]:
    connection = HTTPConnection("127.0.0.1", server.port)
    headers = {"Authorization": f"Bearer {server.token}", **headers}
    connection.request("GET" if body is None else "POST", path, body, headers)
    response = connection.getresponse()
    data = response.read()
    connection.close()
    return response, data


def test_page_is_served_on_loopback_with_a_policy(server: WebServer) -> None:
    response, page = send(server, "/?token=x")
    assert server.server_address[0] == "127.0.0.1"
    assert "default-src 'none'" in response.headers["Content-Security-Policy"]
    assert b"<title>&lt;b&gt;</title>" in page
    assert server.token.encode() not in page
    assert send(server, "/viewer.js")[0].headers.get_content_type() == "text/javascript"


def test_request_from_the_own_page_reaches_the_handler(server: WebServer) -> None:
    _, data = send(server, "/api", b'{"a": 1}', Origin=f"http://127.0.0.1:{server.port}")
    assert json.loads(data) == {"echo": {"a": 1}}


@pytest.mark.parametrize(
    ("path", "body", "headers", "status"),
    [
        ("/api", b"{}", {"Authorization": ""}, 403),
        ("/api", b"{}", {"Authorization": "Bearer é"}, 403),
        ("/api", b"{}", {"Host": "evil.example"}, 403),
        ("/", None, {"Host": "localhost.evil.example"}, 403),
        ("/api", b"{}", {"Origin": "http://evil.example"}, 403),
        ("/api", b"{}", {"Origin": "http://127.0.0.1:1"}, 403),
        ("/api", b"{}", {"Origin": "null"}, 403),
        ("/api", b"[]", {}, 400),
        ("/api", b"[" * 5000, {}, 400),
        ("/api", b"", {"Content-Length": "2000000"}, 400),
        ("/api", b"", {"Content-Length": "-1"}, 400),
        ("/../server.py", None, {}, 404),
        ("/other", b"{}", {}, 404),
    ],
    ids=lambda value: str(value)[:30],
)
def test_other_requests_are_refused(
    server: WebServer, path: str, body: bytes | None, headers: dict[str, str], status: int
) -> None:
    response, data = send(server, path, body, **headers)
    assert (response.status, list(json.loads(data))) == (status, ["error"])


def test_the_address_for_a_command_line_reveals_the_token_only_once(server: WebServer) -> None:
    url = server.single_use_url()
    assert server.token not in url
    path = url.removeprefix(f"http://127.0.0.1:{server.port}")
    assert send(server, path, Host="evil.example")[0].status == 403
    assert send(server, path)[0].headers["Location"] == server.url
    again, _ = send(server, path)
    assert (again.status, again.headers["Location"]) == (403, None)


@pytest.mark.parametrize("length", [f"{(1 << 20) + 1}", "0000000002", "two"])
def test_a_bad_length_ends_the_connection(server: WebServer, length: str) -> None:
    response, data = send(server, "/api", b"", **{"Content-Length": length})
    assert (response.status, response.headers["Connection"]) == (400, "close")
    assert json.loads(data) == {"error": "A request needs a length of at most 1 MB."}


def test_a_request_of_1_mb_is_answered_with_all_headers(server: WebServer) -> None:
    response, data = send(server, "/api", b"{}".ljust(1 << 20))
    names = (
        "Content-Length Cache-Control Referrer-Policy X-Content-Type-Options Connection Location"
    )
    expected = [str(len(data)), "no-store", "same-origin", "nosniff", None, None]
    assert [response.headers[name] for name in names.split()] == expected


def test_no_handler_runs_after_shutdown() -> None:
    has_begun, may_end = threading.Event(), threading.Event()

    def handle(request: dict[str, Any]) -> dict[str, Any]:
        has_begun.set()
        may_end.wait()
        return request

    with WebServer(handle, "app/http.js") as server, ThreadPoolExecutor() as pool:
        server.start()
        response = pool.submit(send, server, "/api", b"{}")
        has_begun.wait()
        shutdown = pool.submit(server.shutdown)
        has_returned_early = shutdown in wait([shutdown], timeout=0.3).done
        may_end.set()
        shutdown.result()
        assert not has_returned_early
        assert response.result()[1] == b"{}"
        assert json.loads(server.answer({})) == {"error": "The server has stopped."}
