"""MkDocs hooks that add the pages which are not Markdown files in docs/.

- The README becomes the first page.
- Any other file of the repository that a page links to is published under ``repository/``. So the
  same relative links work in a checkout and in the manual. If the text of a link is the name of a
  function or class in that file, it leads to the line of the definition.
- ``reference.py`` generates the reference from the code.
- ``<!-- lab: NAME -->`` embeds the page of that scenario, and ``<!-- api: pyredis.testing -->``
  documents that package's public names.
"""

import ast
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
_PICTURE = re.compile(r"<!-- lab: (\S+) -->")
_API = re.compile(r"<!-- api: (\S+) -->")
_DEFINITION = re.compile(r'<a href="([^"#]+\.py)\.html"><code>([\w.]+)</code>')
_IMAGES = (".png", ".svg")
_SOURCE_SETTINGS = "---\nsearch: { exclude: true }\nhide: [navigation, toc]\n---\n"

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


def _lab_page(scenario):
    with tempfile.TemporaryDirectory() as folder:
        page = Path(folder, "page.html")
        command = [sys.executable, "-m", "pyredis.tools.cli", "lab", "run", scenario, "--quiet"]
        subprocess.run([*command, "--html", page], check=True)
        return page.read_bytes()


def on_files(files, config):
    """Add the generated pages, and the files that links lead to."""

    def add(location, content):
        files.append(File.generated(config, location, content=content))

    for name, page in reference.PAGES.items():
        add(f"reference/{name}.md", page())
    paths = [ROOT / "README.md", *sorted((ROOT / "docs").glob("*.md"))]
    for path in paths:  # the list grows
        location = _location(path)
        is_published = files.get_file_from_path(location) is not None
        if not (is_published or path.is_file()):
            raise PluginError(f"A link leads to {path}, which does not exist.")
        if is_published and path.parent != ROOT / "docs":
            continue
        if path.suffix == ".md":
            text = path.read_text("utf-8")
            _origins[location] = path
            paths += sorted({_target(path, each[1]) for each in _LINK.finditer(text)} - set(paths))
            for scenario in _PICTURE.findall(text):
                add(f"runs/{scenario}.html", _lab_page(scenario))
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
    # The page needs about 1280 pixels, so it is drawn at twice the column's width and scaled down.
    return _PICTURE.sub(
        r'<div style="aspect-ratio: 16/10; overflow: hidden; border: 1px solid #8886">'
        r'<iframe src="runs/\1.html" title="The scenario \1" loading="lazy" style="width: 200%; '
        r'max-width: none; height: 200%; border: 0; scale: 0.5; transform-origin: 0 0"></iframe>'
        r'</div>\n<p><a href="runs/\1.html">Open at full size</a>, or make it yourself: '
        r"<code>pyredis lab run \1 --html run.html</code></p>",
        markdown,
    )


def on_page_content(html, page, config, files):
    """Point each link that names a definition at its line."""

    def at_line(link):
        location = posixpath.normpath(posixpath.join(posixpath.dirname(page.file.src_uri), link[1]))
        node = ast.parse((ROOT / location.removeprefix("repository/")).read_text("utf-8"))
        for name in link[2].split("."):
            node = next((each for each in node.body if getattr(each, "name", "") == name), None)
            if node is None:
                return link[0]  # the text is something else, such as the name of the file
        return link[0].replace('.html"', f'.html#line-0-{node.lineno}"')

    return _DEFINITION.sub(at_line, html)
