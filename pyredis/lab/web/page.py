"""Build the lab's pages from the ES modules in ``static/``.

``app_files`` returns the modules unchanged, for a web server. ``render_page`` builds one
self-contained file: each module becomes a ``data:`` URL in an import map, so the page also works
from ``file://``, and its content security policy forbids all network requests.
"""

import base64
import gzip
import html
import json
import re
from collections.abc import Sequence
from pathlib import Path
from string import Template

from pyredis.lab.glossary import definitions
from pyredis.lab.history.picture import Picture
from pyredis.lab.story.format import Story, StoryError

PAGE_LIMIT = 1_000_000  # bytes
POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; "
    "base-uri 'none'; form-action 'none'"
)
"""The content security policy of served pages: no inline code, and no other origin."""
_STATIC = Path(__file__).parent / "static"


def app_files(entry: str, title: str) -> dict[str, bytes]:
    """Return the files of a page that runs the module ``entry``, by their relative URLs."""
    paths = (path for path in _STATIC.rglob("*") if path.suffix in (".js", ".css"))
    files = {path.relative_to(_STATIC).as_posix(): path.read_bytes() for path in paths}
    page = Template(_read("app.html"))
    index = page.substitute(
        policy=POLICY, title=html.escape(title), entry=entry, glossary=_glossary()
    )
    return {**files, "index.html": index.encode()}


def render_page(stories: Sequence[Story]) -> str:
    """Return a page that shows one story, or two side by side.

    Heartbeats, and then single writes, are left out if the page would reach ``PAGE_LIMIT``.

    Raises:
        StoryError: The page is too large even without them.
    """
    for omitted in ({}, {"heartbeats": None}, {"heartbeats": None, "acks": None}):
        title = stories[0]["title"] or stories[0]["source"]
        page = _page(title, [{**story, **omitted} for story in stories])
        if len(page.encode()) < PAGE_LIMIT:
            return page
    raise StoryError("this run has too many events for a page of 1 MB; shorten it with 'end'")


def render_history(title: str, history: Picture) -> str:
    """Return a page that shows a client history alone."""
    return _page(title, {"title": title, "history": history})


def _page(title: str, data: object) -> str:
    return Template(_read("page.html")).substitute(
        title=html.escape(title),
        style=_read("viewer.css"),
        imports=json.dumps({"imports": _modules()}, indent=1),
        glossary=_glossary(),
        stories=_pack(data),
    )


def _glossary() -> str:
    """Return the definitions as JSON that cannot end the element which contains it."""
    return json.dumps(definitions()).replace("<", r"\u003c")


def _read(name: str) -> str:
    return (_STATIC / name).read_text(encoding="utf-8")


def _modules() -> dict[str, str]:
    """Return the ``data:`` URL of each module, by the name under which others import it."""
    modules = {}
    for path in sorted(_STATIC.glob("*.js")):
        # A data: URL has no directory, so relative imports become names in the import map.
        source = re.sub(r'(?<= from ")\./', "viewer/", _read(path.name))
        encoded = base64.b64encode(source.encode()).decode()
        modules[f"viewer/{path.name}"] = f"data:text/javascript;base64,{encoded}"
    return modules


def _pack(value: object) -> str:
    """Encode as JSON, gzip and Base64. The result cannot contain markup, whatever the input."""
    data = json.dumps(value, separators=(",", ":")).encode()
    return base64.b64encode(gzip.compress(data, compresslevel=6, mtime=0)).decode()
