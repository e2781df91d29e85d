"""The sandbox and the course as static files, in which the simulator runs in the browser.

    index.html, *.js, *.css     the page
    start.json                  the response to ``open``, and the first run, which is shown at once
    course.json                 the response to ``course``
    lessons/NUMBER.json         a lesson's first run, which is shown while Python starts
    pyredis.zip                 this package, its dependencies, and the files in $PYREDIS_COURSE
    pyodide/                    CPython compiled to WebAssembly, from the npm package
    numpy.zip                   numpy's wheel for it, which only a run with vector sets loads

The page loads nothing from other origins.
"""

import base64
import hashlib
import io
import json
import os
import tarfile
import zipfile
from collections.abc import Iterator
from importlib import import_module, metadata
from pathlib import Path
from typing import Final

from pyredis.base.system.text import files_in
from pyredis.course.exercises.library import COURSE_VARIABLE
from pyredis.lab.web.api import Json, RequestError, Sandbox
from pyredis.lab.web.page import app_files

PYODIDE: Final = "pyodide@314.0.8"
"""The npm package. ``npm view PACKAGE dist.integrity`` prints the value for ``_SHA512``."""
_SHA512: Final = base64.b64decode(
    "74Wq1kXOC+CCEzAfxuRAO701nAcCMLjf8NrwvWpu8S41dVMXwXmLQ05dYB+F4e46AdnGo0oq7YHSVUpHsoarLQ=="
)
NUMPY: Final = (
    "numpy==2.6.0",
    "--python-version=3.14",
    "--platform=pyemscripten_2026_0_wasm32",
)
"""What ``pip download`` needs to find numpy's wheel for that Pyodide."""
_NUMPY_SHA256: Final = "25d2d483a1f15de63ea4a840f2ba0995bcf6e752a51394d67d3460632022a7fc"
_PYODIDE_FILES: Final = (
    "pyodide.mjs",
    "pyodide.asm.mjs",
    "pyodide.asm.wasm",
    "python_stdlib.zip",
    "pyodide-lock.json",
    "package.json",  # names the license and the source
)
_LIBRARIES: Final = ("msgpack", "sortedcontainers")  # both work as pure Python
_PACKAGES: Final = ("pyredis", "pyredis.sentinel", "pyredis.cluster")
_OMITTED: Final = (
    "sentinel",
    "cluster",
    "caching",
    "testing",
    "tools",
    "testbed",
    "lab/web/static",
)
"""Folders of ``pyredis`` that the browser does not need, or that are in ``_PACKAGES``."""
_OWN_COURSE: Final = (
    ("lessons", ".md"),
    ("pitfalls", ".md"),
    ("exercises", ".toml"),
    ("exercises", ".json"),
)
_GENERATED: Final = (".pyc", ".so", ".pyd")


class SiteError(Exception):
    """The site cannot be built. The message is one sentence for the user."""


def site_files(sandbox: Sandbox, pyodide_archive: bytes) -> dict[str, bytes]:
    """Return the files of the site by their relative paths. Raises SiteError or RequestError."""
    pyodide = _unpack_pyodide(pyodide_archive)
    start = sandbox.handle({"type": "open"})
    request = {**start["experiment"], "without": list(sandbox.first.without), "type": "run"}
    result = _ask(sandbox, request)
    while "story" not in result:  # Each request does only a part of the run.
        result = _ask(sandbox, request)
    course = _ask(sandbox, {"type": "course"})
    return {
        **app_files("app/site.js", "pyredis lab"),
        "start.json": _encode({**start, "result": result}),
        "course.json": _encode(course),
        **dict(_first_runs(sandbox, course["lesson"])),
        "pyredis.zip": _zip(dict(_sources())),
        **pyodide,
    }


def numpy_files(wheel: bytes) -> dict[str, bytes]:
    """Return the files that a site needs for vector sets. Raises SiteError."""
    if hashlib.sha256(wheel).hexdigest() != _NUMPY_SHA256:
        raise SiteError(f"the wheel from pip is not that of {NUMPY[0]}: its SHA-256 differs")
    return {"numpy.zip": wheel}


def _first_runs(sandbox: Sandbox, lessons: list[Json]) -> Iterator[tuple[str, bytes]]:
    """Yield the name and content of a file with the first run of each lesson that has one."""
    for lesson in lessons:
        if name := next(iter(lesson["experiments"]), None):
            number = lesson["number"]
            request = {"type": "experiment", "kind": "lesson", "number": number, "name": name}
            yield f"lessons/{number}.json", _encode(_ask(sandbox, {**request, "answers": {}}))


def _encode(value: Json) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def _ask(sandbox: Sandbox, request: Json) -> Json:
    response = sandbox.handle(request)
    if "error" in response:
        raise RequestError(response["error"])
    return response


def _unpack_pyodide(archive: bytes) -> dict[str, bytes]:
    if hashlib.sha512(archive).digest() != _SHA512:
        raise SiteError(f"the archive is not {PYODIDE}: its SHA-512 differs")
    files = {}
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        for member in tar:
            name = member.name.removeprefix("package/")
            if name in _PYODIDE_FILES and (file := tar.extractfile(member)):
                files[f"pyodide/{name}"] = file.read()
    return files


def _sources() -> Iterator[tuple[str, bytes]]:
    """Yield the name and content of each file that the simulator needs, and of the licenses."""
    for package in _PACKAGES:
        root = Path(import_module(package).__path__[0])
        omitted = [root / each for each in _OMITTED] if package == "pyredis" else []
        for path in root.rglob("*"):
            is_omitted = path.suffix in _GENERATED or any(map(path.is_relative_to, omitted))
            if path.is_file() and not is_omitted:
                name = f"{package.replace('.', '/')}/{path.relative_to(root).as_posix()}"
                yield name, path.read_bytes()
    if course := os.environ.get(COURSE_VARIABLE):
        for folder, suffix in _OWN_COURSE:
            for path in files_in(Path(course, folder), suffix):
                yield f"own-course/{path.parent.name}/{path.name}", path.read_bytes()
    for library in _LIBRARIES:
        for file in metadata.files(library) or ():
            if file.suffix == ".py" or file.name.startswith(("LICENSE", "COPYING")):
                yield file.as_posix(), file.read_binary()


def _zip(files: dict[str, bytes]) -> bytes:
    """Return a ZIP archive without time stamps, so that equal files give an equal archive."""
    output = io.BytesIO()
    with zipfile.ZipFile(output, "w") as archive:
        for name, data in sorted(files.items()):
            archive.writestr(zipfile.ZipInfo(name), data, zipfile.ZIP_DEFLATED)
    return output.getvalue()
