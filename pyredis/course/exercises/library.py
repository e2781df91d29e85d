"""Finding and reading the files of exercises: the built-in ones, and those of a course."""

import dataclasses
import math
import os
import tomllib
from pathlib import Path
from types import UnionType
from typing import Any, Final, get_args, get_origin, get_type_hints

from pyredis.base.system.text import files_in, has_suffix, read_text
from pyredis.course.exercises.algorithms.failover.exercise import OwnMonitor
from pyredis.course.exercises.algorithms.raft.exercise import OwnRaft
from pyredis.course.exercises.clients.exercise import Client
from pyredis.course.exercises.model import (
    Attack,
    Configure,
    Exercise,
    ExerciseError,
    Predict,
    Write,
    require,
)
from pyredis.lab.scenario.model import ScenarioError

CATALOG: Final = Path(__file__).parent / "catalog"
COURSE_VARIABLE: Final = "PYREDIS_COURSE"
"""The environment variable that names a folder with more exercises, in ``exercises/``."""


KINDS: Final[dict[str, type[Exercise]]] = {
    each.kind: each for each in (Predict, Attack, Configure, Write, Client, OwnMonitor, OwnRaft)
}


def parse_exercise(text: str, name: str) -> Exercise:
    """Parse the text of an exercise file, without its scenarios. Raises ExerciseError."""
    try:
        table = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise ExerciseError(str(error)) from None
    kind = str(table.pop("kind", ""))
    require(kind in KINDS, f"kind must be one of {', '.join(KINDS)}")
    return _build(KINDS[kind], {**table, "name": name})


def _build[T](cls: type[T], table: dict[str, Any]) -> T:
    """Create a dataclass from a TOML table, checking its keys and their types."""
    hints = get_type_hints(cls)
    fields = {each.name: each for each in dataclasses.fields(cls)}  # type: ignore[arg-type]
    for key in table:
        require(key in fields, f"unknown key {key!r}; expected one of {', '.join(fields)}")
    for key, field in fields.items():
        require(key in table or field.default is not dataclasses.MISSING, f"{key} is missing")
    return cls(**{key: _convert(key, value, hints[key]) for key, value in table.items()})


def _convert(key: str, value: Any, kind: Any) -> Any:
    """Return a TOML value in the type ``kind`` of its field. Raises ExerciseError."""
    if isinstance(kind, UnionType):  # It is ``X | None``, and TOML cannot express None.
        kind, _ = get_args(kind)
    if get_origin(kind) is tuple:
        require(isinstance(value, list), f"{key} must be a list")
        return tuple(_convert(key, each, get_args(kind)[0]) for each in value)
    if dataclasses.is_dataclass(kind):
        require(isinstance(value, dict), f"{key} must be written as [[{key}]]")
        return _build(kind, value)  # type: ignore[arg-type]
    is_right = type(value) is kind or (kind is float and type(value) is int)
    require(is_right, f"{key} must be of the type {kind.__name__}")
    require(key != "points" or 0 <= value < math.inf, "points must be 0 or more")
    return value


def _paths() -> dict[str, Path]:
    """Return the files of all exercises by name. A course's exercises replace built-in ones."""
    folders = [CATALOG]
    if course := os.environ.get(COURSE_VARIABLE):
        require(Path(course).is_dir(), f"{COURSE_VARIABLE}: {course} is not a folder")
        folders.append(Path(course, "exercises"))
    return {path.stem: path for folder in folders for path in files_in(folder, ".toml")}


def _read(path: Path, *, validates: bool) -> Exercise:
    try:
        exercise = parse_exercise(read_text(path), path.stem)
        if validates:
            exercise.validate()
    except OSError as error:
        raise ExerciseError(f"cannot read {path}: {error.strerror}") from None
    except (ExerciseError, ScenarioError) as error:
        raise ExerciseError(f"{path}: {error}") from None
    if isinstance(exercise, Write) and exercise.results:
        return dataclasses.replace(exercise, results=str(path.parent / exercise.results))
    return exercise


def all_exercises() -> list[Exercise]:
    """Return all exercises, in the order of their lessons. Raises ExerciseError."""
    found = [_read(path, validates=False) for path in _paths().values()]
    return sorted(found, key=lambda each: (each.lesson, list(KINDS).index(each.kind), each.name))


def path_of(name: str) -> Path:
    """Return the file of an exercise, given its name or its path. Raises ExerciseError."""
    path = Path(name) if has_suffix(name, ".toml") else _paths().get(name)
    if path is None:
        raise ExerciseError(f"unknown exercise {name!r} ('pyredis lab list exercises' lists them)")
    return path


def find_exercise(name: str) -> Exercise:
    """Return the exercise with this name, or in this ``.toml`` file. Raises ExerciseError."""
    return _read(path_of(name), validates=True)
