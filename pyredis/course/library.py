"""The installed lessons and pitfalls, and the source code that they refer to.

Each is one file, ``lessons/NN-NAME.md`` or ``pitfalls/NN-NAME.md``. NN only gives the order.
A lecturer's own files are in the same two folders under ``$PYREDIS_COURSE``.
"""

import ast
import os
import re
from importlib.resources import files
from pathlib import Path
from typing import Literal, TypedDict

from pyredis.base.system.text import files_in, has_suffix, read_text
from pyredis.course.document import CourseError, Document, parse_document

type Kind = Literal["lesson", "pitfall"]


class Code(TypedDict):
    """The source of a function or class."""

    file: str  # its path in this installation
    line: int
    text: str


def installed(kind: Kind) -> list[Document]:
    """Return all lessons or all pitfalls, the built-in ones first. Raises CourseError."""
    return [_read(path, name) for name, path in _paths(kind)]


def find(kind: Kind, name: str) -> Document:
    """Return a document, given its number, its name, or a path that ends in ``.md``.

    Raises CourseError.
    """
    if has_suffix(name, ".md"):
        return _read(Path(name), name)
    for number, (each, path) in enumerate(_paths(kind), 1):
        if name in (str(number), each):
            return _read(path, each)
    raise CourseError(f"there is no {kind} {name!r}; 'pyredis lab list {kind}s' lists them")


def find_code(target: str) -> Code:
    """Return the source that ``pyredis/FILE.py::NAME`` or ``...::CLASS.METHOD`` refers to.

    Raises CourseError.
    """
    path, _, names = target.partition("::")
    package, _, file = path.rpartition("/")
    if not f"{package}/".startswith("pyredis/"):
        raise CourseError(f"{target}: expected a path that begins with pyredis/")
    try:
        resource = files(package.replace("/", ".")) / file
        source = resource.read_text("utf-8")
    except (ImportError, OSError) as error:
        raise CourseError(f"{target}: there is no such file") from error
    body = ast.parse(source).body
    for name in names.split("."):
        definitions = (each for each in body if isinstance(each, ast.FunctionDef | ast.ClassDef))
        found = next((each for each in definitions if each.name == name), None)
        if found is None:
            raise CourseError(f"{target}: the file does not define {name!r}")
        body = found.body
        line = found.lineno
        end = found.end_lineno
    return {
        "file": str(resource),
        "line": line,
        "text": "\n".join(source.split("\n")[line - 1 : end]),
    }


def repository_path(installed_path: str) -> str:
    """Return where a file such as ``pyredis/sentinel/machine.py`` is in the repository."""
    return re.sub(r"^pyredis/(?=sentinel/|cluster/)", "", installed_path)


def _paths(kind: Kind) -> list[tuple[str, Path]]:
    """Return the name and the file of each document, in the order of their numbers."""
    roots = [Path(__file__).parent]
    if own_course := os.environ.get("PYREDIS_COURSE"):
        roots.append(Path(own_course))
    paths = (path for root in roots for path in files_in(Path(root, f"{kind}s"), ".md"))
    return [(re.sub(r"^\d+-", "", path.stem), path) for path in paths]


def _read(path: Path, name: str) -> Document:
    try:
        return parse_document(read_text(path), name)
    except OSError as error:
        raise CourseError(f"cannot read {path}: {error.strerror}") from error
