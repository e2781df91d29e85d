"""Headless Firefox in German, whose numbers have a decimal comma.

Playwright drives only a Firefox of its own making, so this uses Mozilla's protocol, Marionette.
"""

import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

_PATIENCE_S = 60
_PREFERENCES = {
    "intl.locale.requested": "de",
    "intl.accept_languages": "de-DE",
    "marionette.port": 0,  # a free one, which it writes into a file
    "ui.prefersReducedMotion": 1,
    # It must not connect to other hosts. Requests to loopback bypass the proxy, which is no server.
    "network.proxy.type": 1,
    "network.proxy.socks": "127.0.0.1",
    "network.proxy.socks_port": 1,
    "network.proxy.socks5_remote_dns": True,
    "network.proxy.failover_direct": False,
    "network.proxy.allow_bypass": False,
}


class Firefox:
    """A browser window. Elements are named by CSS selectors, and awaited."""

    def __init__(self, session: Any) -> None:
        self.session = session

    def goto(self, url: str) -> None:
        """Open a page. Nothing of the previous one can be found afterwards."""
        self.session.navigate("about:blank")
        self.session.navigate(url)

    def find(self, selector: str, text: str = "") -> Any:
        """Wait for an element that contains a text, and return it."""
        script = """const [selector, text] = arguments;
          const all = [...document.querySelectorAll(selector)];
          return all.find((each) => each.textContent.includes(text));"""
        return _wait(lambda: self.evaluate(script, selector, text), f"{selector} with {text!r}")

    def wait(self, script: str) -> None:
        """Wait until the body of a function returns true."""
        _wait(lambda: self.evaluate(script), script)

    def click(self, selector: str, text: str = "") -> None:
        """Click an element. As in Playwright, it is found again if the page has just redrawn it."""
        from marionette_driver.errors import StaleElementException

        def has_clicked() -> bool:
            with contextlib.suppress(StaleElementException):
                self.find(selector, text).click()
                return True
            return False

        _wait(has_clicked, f"{selector} to click")

    def fill(self, selector: str, text: str) -> None:
        """Replace the content of a field by typing."""
        field = self.find(selector)
        field.clear()
        field.send_keys(text)

    def texts(self, selector: str) -> list[str]:
        """Return the texts of the elements that there are now."""
        script = "return [...document.querySelectorAll(arguments[0])].map((e) => e.textContent);"
        return list(self.evaluate(script, selector))

    def evaluate(self, script: str, *arguments: object) -> Any:
        """Run the body of a function in the page."""
        return self.session.execute_script(script, arguments, sandbox=None)


def _wait(condition: Any, what: str) -> Any:
    from marionette_driver import Wait

    return Wait(None, timeout=_PATIENCE_S).until(lambda _: condition(), message=f"no {what}")


@contextlib.contextmanager
def german_firefox(profile: Path) -> Iterator[Firefox]:
    """Provide the Firefox on PATH, with a new profile in an empty folder."""
    from marionette_driver.marionette import Marionette

    lines = (f'user_pref("{name}", {json.dumps(value)});' for name, value in _PREFERENCES.items())
    (profile / "user.js").write_text("\n".join(lines))
    command = [
        "firefox-esr",
        "--headless",
        "--marionette",
        "--no-remote",
        "--profile",
        str(profile),
    ]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            path = profile / "MarionetteActivePort"
            port = _wait(lambda: path.exists() and path.read_text(), "port")
            session = Marionette("127.0.0.1", int(port))
            session.start_session()
            session.set_window_rect(width=1366, height=735)
            yield Firefox(session)
            session.delete_session()
        finally:
            process.terminate()
