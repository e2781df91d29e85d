"""Fixtures of the lab's tests."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyredis.lab.web.page import render_page
from tests.lab.pages import Open
from tests.support.browser import chromium


@pytest.fixture(scope="module")
def browser() -> Iterator[Any]:
    """Headless Chromium. A module that uses it must be marked ``needs("chromium")``."""
    pytest.importorskip("playwright.sync_api", reason="needs the extra 'browser'")
    with chromium() as browser:
        yield browser


@pytest.fixture
def show(browser: Any, tmp_path: Path) -> Iterator[Open]:
    """A function that writes the HTML page for some recorded runs and opens it in the browser."""
    page = browser.new_page(viewport={"width": 1280, "height": 720}, reduced_motion="reduce")
    path = tmp_path / "page.html"
    errors: list[object] = []
    requests: list[str] = []
    page.on("console", lambda message: errors.append(message.text))
    page.on("pageerror", lambda error: errors.append(error))
    page.on("request", lambda request: requests.append(request.url))

    def open_page(*stories: Any, inspector: bool = True) -> Any:
        path.write_text(render_page(stories), encoding="utf-8")
        page.goto(path.as_uri())
        page.wait_for_selector(".card, .problem")
        if inspector:
            page.keyboard.press("i")
        return page

    yield open_page
    page.close()
    assert errors == []
    assert {url for url in requests if not url.startswith(("data:", "blob:"))} == {path.as_uri()}
