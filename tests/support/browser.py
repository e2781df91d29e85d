"""Headless Chromium for the tests and checks of the lab's pages."""

import contextlib
import shutil
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from pyredis.lab.web.api import Sandbox
from pyredis.lab.web.server import WebServer

PHONE = {"viewport": {"width": 390, "height": 844}, "has_touch": True, "is_mobile": True}
_BUSY = "status of 503"
# What Chromium does if cookies are blocked.
BLOCK_STORAGE = """for (const name of ["localStorage", "sessionStorage"]) {
  Object.defineProperty(window, name, { get() { throw new DOMException("", "SecurityError"); } });
}"""


@contextlib.contextmanager
def chromium() -> Iterator[Any]:
    """Provide the Chromium on PATH, driven by Playwright."""
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=shutil.which("chromium"))


@contextlib.contextmanager
def watched_page(browser: Any, origin: str, **options: Any) -> Iterator[Any]:
    """Provide a page. A console message or a request outside ``origin`` fails at the end.

    ``options`` are those of Playwright's context. Call ``fail_once`` for a request that may fail.
    """
    context = browser.new_context(**{"viewport": {"width": 1280, "height": 720}, **options})
    problems: list[object] = []
    allowed = (origin, f"blob:{origin}", "data:")
    context.on("console", lambda each: _BUSY in each.text or problems.append(each.text))
    context.on("weberror", lambda error: problems.append(error.error))
    context.on("request", lambda sent: sent.url.startswith(allowed) or problems.append(sent.url))
    context.set_default_timeout(60_000)
    try:
        yield context.new_page()
    finally:
        context.close()
    assert problems == []


@contextlib.contextmanager
def serve_sandbox(sandbox: Sandbox) -> Iterator[WebServer]:
    """Serve a sandbox from a background thread, as ``pyredis lab serve`` does."""
    with WebServer(sandbox.handle, "app/serve.js") as server:
        server.start()
        try:
            yield server
        finally:
            server.shutdown()


class _QuietHandler(SimpleHTTPRequestHandler):
    def log_message(self, format: str, *args: Any) -> None:
        pass


@contextlib.contextmanager
def serve_directory(directory: Path) -> Iterator[str]:
    """Serve a directory below a path, as a shared web server does, and provide its URL."""
    handler = partial(_QuietHandler, directory=directory.parent)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/{directory.name}/"
        finally:
            server.shutdown()


def fail_once(page: Any, pattern: str) -> None:
    """Let the next request for an address fail, as behind a server that is busy."""
    page.route(pattern, lambda route: route.fulfill(status=503, body="Busy"), times=1)


def choose(page: Any, node: str, label: str) -> None:
    """Choose an item from the menu of a node in the sandbox."""
    page.click(f'.card[data-node="{node}"] .name')
    page.get_by_role("menuitem", name=label, exact=True).click()


def wait_for_run(page: Any, text: str = "") -> None:
    """Wait until the sandbox has finished a run, and its scenario contains ``text``."""
    page.locator(".sandbox:not([aria-busy=true]):has(.card) .editor pre", has_text=text).wait_for()
