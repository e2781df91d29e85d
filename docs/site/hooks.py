"""MkDocs hooks that add the pages which are not Markdown files in docs/.

- The README becomes the first page.
- Any other file of the repository that a page links to is published under ``repository/``. So the
  same relative links work in a checkout and in the manual. If the text of a link is the name of a
  function or class in that file, it leads to the line of the definition.
- The playable course is published under ``sandbox/``, and a link to a heading of docs/lessons.md
  leads there. That needs Pyodide from npm. Without it, such links keep leading to their headings.
- ``reference.py`` generates the reference from the code.
- ``<!-- lab: NAME -->`` embeds the page of that scenario, and ``<!-- api: pyredis.testing -->``
  documents that package's public names.
"""

import ast
import logging
import posixpath
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import reference
from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File

ROOT = Path(__file__).resolve().parents[2]
_LINK = re.compile(r'(?:(?<=\]\()|(?<=<img src="))(?!\w+:)([^()#"\s]+)(?=(#[^()\s]*)?[)"])')
_PLAYER = re.compile(r"<!-- lab: (\S+) -->")
_API = re.compile(r"<!-- api: (\S+) -->")
_DEFINITION = re.compile(r'<a href="([^"#]+\.py)\.html"><code>([\w.]+)</code>')
_LESSON = re.compile(r'href="((?:\.\./)*)lessons\.html#(?:lesson-(\d+)-|pitfall-)([\w-]+)"')
_LESSON_HEADING = re.compile(r'(?s)<h3 id="((?:lesson|pitfall)-[\w-]+)">.*?</h3>')
_CELL = re.compile(r"(?s)<td[^>]*>(.*?)</td>")
_LONG_CELL = 30  # characters
_COURSE = "sandbox/index.html"
_IMAGES = (".png", ".svg")
_SOURCE_SETTINGS = "---\nsearch: { exclude: true }\nhide: [navigation, toc]\n---\n"
_LAB = (sys.executable, "-m", "pyredis.tools.cli", "lab")

_log = logging.getLogger("mkdocs.hooks")
_origins = {}  # the file in the repository, for each page


def _location(path):
    """Return where the manual has a file of the repository."""
    name = path.relative_to(ROOT).as_posix()
    if name == "README.md":
        return "index.md"
    if name.startswith("docs/"):
        return name.removeprefix("docs/")
    return f"repository/{name}" + ("" if path.suffix in (".md", *_IMAGES) else ".md")


def _target(origin, link):
    path = (origin.parent / link).resolve()
    return path / "README.md" if path.is_dir() else path


def _course_files():
    """Return the files of ``pyredis lab site`` by their locations, or none if it fails."""
    with tempfile.TemporaryDirectory() as folder:
        result = subprocess.run([*_LAB, "site", folder], capture_output=True, text=True)
        if result.returncode != 0:
            _log.info("The manual will have no playable lessons. %s", result.stderr.strip())
            return {}
        paths = (path for path in Path(folder).rglob("*") if path.is_file())
        return {
            f"sandbox/{path.relative_to(folder).as_posix()}": path.read_bytes() for path in paths
        }


def _lab_page(scenario):
    with tempfile.TemporaryDirectory() as folder:
        page = Path(folder, "page.html")
        subprocess.run([*_LAB, "run", scenario, "--quiet", "--html", page], check=True)
        return page.read_bytes()


def on_files(files, config):
    """Add the generated pages, and the files that links lead to."""

    def add(location, content):
        files.append(File.generated(config, location, content=content))

    written = [Path(page.abs_src_path).resolve() for page in files.documentation_pages()]
    for name, page in reference.PAGES.items():
        add(f"reference/{name}.md", page())
    for location, content in _course_files().items():
        add(location, content)
    paths = [ROOT / "README.md", *written]
    scenarios = set()
    for path in paths:  # the list grows
        location = _location(path)
        is_published = files.get_file_from_path(location) is not None
        if not (is_published or path.is_file()):
            raise PluginError(f"A link leads to {path}, which does not exist.")
        if is_published and path not in written:
            continue
        if path.suffix == ".md":
            text = path.read_text("utf-8")
            _origins[location] = path
            paths += sorted({_target(path, link[1]) for link in _LINK.finditer(text)} - set(paths))
            scenarios.update(_PLAYER.findall(text))
        if is_published:
            continue
        if path.suffix in (".md", *_IMAGES):
            add(location, path.read_bytes())
        else:
            title, source = path.relative_to(ROOT).as_posix(), path.read_text("utf-8")
            # Highlighting the many linked tests would make the build much slower.
            language = "text" if title.startswith("tests/") else path.suffix[1:]
            block = f'`````{language} linenums="1"\n{source}`````'
            add(location, f"{_SOURCE_SETTINGS}# {title}\n\n{block}\n")
    for scenario in scenarios:
        add(f"runs/{scenario}.html", _lab_page(scenario))
    return files


def on_page_markdown(markdown, page, config, files):
    """Point relative links at the published files, and expand the markers."""
    location = page.file.src_uri
    if location not in _origins:
        return markdown

    def relocate(link):
        target = _location(_target(_origins[location], link[1]))
        return posixpath.relpath(target, posixpath.dirname(location) or ".")

    markdown = _LINK.sub(relocate, markdown)
    markdown = _API.sub(lambda found: reference.api(found[1]), markdown)
    return _PLAYER.sub(lambda found: _player(found[1], location), markdown)


def _player(scenario, location):
    """Return the HTML that embeds a scenario's page in the page at this location."""
    address = "../" * location.count("/") + f"runs/{scenario}.html"
    return (
        f'<div class="player"><iframe src="{address}" title="The scenario {scenario}" '
        'loading="lazy"></iframe></div>\n'
        f'<p class="player-caption"><a href="{address}">Play this run at full size</a>, or make it '
        f"yourself: <code>pyredis lab run {scenario} --html run.html</code></p>"
    )


def on_page_content(html, page, config, files):
    """Refine the links and tables of a page that has been converted to HTML."""
    if files.get_file_from_path(_COURSE):
        html = _link_to_playable_lessons(html, page)
    return _mark_long_cells(_link_to_definitions(html, page))


def _link_to_playable_lessons(html, page):
    """Point each link to a lesson's heading at the lesson. lessons.js uses ``data-heading``."""

    def playable(link):
        top, number, name = link.groups()
        item = f"lesson/{number}" if number else f"pitfall/{name}"
        return f'href="{top}{_COURSE}#{item}" data-heading={link[0].removeprefix("href=")}'

    if page.file.src_uri == "lessons.md":
        button = r'\g<0><a class="md-button play" href="lessons.html#\1">Play</a>'
        html = _LESSON_HEADING.sub(button, html)
    return _LESSON.sub(playable, html)


def _mark_long_cells(html):
    """Mark the cells that hold a sentence, so that manual.css can keep their columns wide."""

    def marked(cell):
        is_long = len(re.sub(r"<[^>]*>", "", cell[1])) > _LONG_CELL
        return cell[0].replace("<td", '<td class="long"', 1) if is_long else cell[0]

    return _CELL.sub(marked, html)


def _link_to_definitions(html, page):
    """Point each link that names a definition at its line."""

    def at_line(link):
        location = posixpath.normpath(posixpath.join(posixpath.dirname(page.file.src_uri), link[1]))
        node = ast.parse((ROOT / location.removeprefix("repository/")).read_text("utf-8"))
        for name in link[2].split("."):
            node = next((child for child in node.body if getattr(child, "name", "") == name), None)
            if node is None:
                return link[0]  # the text is something else, such as the name of the file
        return link[0].replace('.html"', f'.html#line-0-{node.lineno}"')

    return _DEFINITION.sub(at_line, html)
