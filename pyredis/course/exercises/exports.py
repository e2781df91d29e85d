"""Finding each student's answer in a folder or a ZIP, as a learning platform exports them.

The first part of a path tells whose file it is:

    Ada Lovelace_4101_assignsubmission_file/answer.py    Moodle, with folders
    Ada Lovelace_4101_assignsubmission_file_answer.py    Moodle, without them
    lovelaceada_LATE_101_9001_answer.py                  Canvas: the user's ID, then the file's
    ada/answer.py, ada.py                                sorted by hand

A ZIP is never unpacked: only the answers are read, into memory.
"""

import io
import os
import re
import stat
import unicodedata
import zipfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple, cast

from pyredis.base.system.text import has_suffix, is_hidden, read_bytes, read_text
from pyredis.course.exercises.model import Exercise
from pyredis.course.exercises.submission import SubmissionError

SIZE_MAX: Final = 64 * 1024  # bytes of an answer
_OWN_ZIP_MAX: Final = 10_000_000  # bytes of a ZIP that a student has handed in
_EXPORT_MAX: Final = 1_000_000_000  # bytes of a class's ZIP
_FILES_MAX: Final = 100_000
_CANDIDATES_MAX: Final = 20  # files that are read to find one student's answer
_UTF8_NAME: Final = 0x800  # a flag of a ZIP's entry
_ZIP_ERRORS: Final = (zipfile.BadZipFile, zlib.error, EOFError, RuntimeError, ValueError)
_MOODLE: Final = re.compile(
    r"(?P<name>.+?)(?:_(?P<id>\d+))?_assignsubmission_[a-z]+(?:_(?P<file>.*))?"
)
_CANVAS: Final = re.compile(
    # A date, as in 2027_01_15_ada.py, is no name with an ID. Only a name can begin with a digit.
    r"(?!\d{4}_\d\d_\d\d_|\d\d_\d\d_20\d\d_)(?:(?!\d)|(?P<name>[^ .]*?)_)"
    r"(?:(?i:late)_)?(?P<id>\d+|anon_[A-Za-z0-9]{5})_"
    r"(?:\d+_|(?=(?:text|link)\.html$))(?P<file>.+)"
)
_EMPTY: Final = "{} is empty"
_COPY_NUMBER: Final = r"(?: ?\(\d+\))?"  # which a browser adds to a second download


class Student(NamedTuple):
    """A student, as the names of the files give them."""

    name: str
    id: str = ""  # the platform's identifier


class Submission(NamedTuple):
    """A student's answer, as it was before any submission ran."""

    student: Student
    filename: str
    text: str = ""
    problem: str = ""  # why it cannot be graded
    doubt: str = ""  # why it gets no mark unless it passes


class _Entry(NamedTuple):
    """A file or a folder."""

    parts: tuple[str, ...]
    open: Callable[[], BinaryIO] | None  # None for a folder; it raises OSError

    @property
    def name(self) -> str:
        return self.parts[-1]

    @property
    def is_top_file(self) -> bool:
        return self.open is not None and len(self.parts) == 1


def is_export(path: Path) -> bool:
    """Return whether a path names the submissions of a class, rather than one file."""
    return path.is_dir() or has_suffix(path.name, ".zip")


def read_export(path: Path, exercise: Exercise) -> tuple[list[Submission], list[str]]:
    """Return a submission for each student, and the files that are nobody's. Raises OSError."""
    if path.is_dir():
        return _by_student(_listed(_walk(path)), exercise)
    if path.stat().st_size > _EXPORT_MAX:
        raise OSError(0, f"it is larger than {_EXPORT_MAX // 10**9} GB; unpack it")
    with path.open("rb") as file:
        return _by_student(_listed(_members(file)), exercise)


def read_upload(folder: Path, student: Student, exercise: Exercise) -> Submission:
    """Return the answer among all that one student has handed in. Raises OSError."""
    return _choose(student, _listed(_walk(folder)), exercise)


def read_file(path: Path) -> Submission:
    """Return the answer in one file, whose name tells the student."""
    entry = _Entry((path.name,), partial(_open_file, path.resolve()))
    student, _ = _owner(entry)
    return _read(student, entry)


def read_submission(path: Path) -> str:
    """Return the text of a student's file. Raises SubmissionError."""
    submission = read_file(path)
    if submission.problem:
        raise SubmissionError(submission.problem)
    return submission.text


# Whose files they are


def _by_student(entries: list[_Entry], exercise: Exercise) -> tuple[list[Submission], list[str]]:
    files: dict[Student, list[_Entry]] = {}
    ignored = []
    for entry in _unwrapped(entries, exercise):
        student, own = _owner(entry)
        is_table = entry.is_top_file and entry.name.lower().endswith((".csv", ".json"))
        if is_table and not student.id:  # such as the marks of an earlier run
            ignored.append(entry.name)
        else:
            files.setdefault(student, []).append(own)
    return [_choose(each, files[each], exercise) for each in sorted(files)], ignored


def _unwrapped(entries: list[_Entry], exercise: Exercise) -> list[_Entry]:
    """Remove the folders around a whole class, which packing and unpacking add."""
    while len({each.parts[0] for each in entries}) == 1 and not _on_platform(entries[0]):
        inner = [each._replace(parts=each.parts[1:]) for each in entries if each.parts[1:]]
        answers = [each for each in inner if has_suffix(each.name, exercise.suffix)]
        is_one_student = len(answers) < 2 or any(
            _is_named(each.parts[0], exercise) for each in inner
        )
        if is_one_student and not any(map(_on_platform, inner)):
            break
        entries = inner
    return entries


def _on_platform(entry: _Entry) -> re.Match[str] | None:
    name = unicodedata.normalize("NFC", entry.parts[0])
    return _MOODLE.fullmatch(name) or (_CANVAS.fullmatch(name) if entry.is_top_file else None)


def _owner(entry: _Entry) -> tuple[Student, _Entry]:
    """Return whose entry it is, and the entry under the name that the student has given it."""
    first, *rest = entry.parts
    name = unicodedata.normalize("NFC", first)
    if found := _on_platform(entry):
        student = Student(found["name"] or found["id"], found["id"] or "")
        return student, entry._replace(parts=tuple(rest) or (found["file"] or first,))
    if entry.is_top_file:
        name = re.sub(rf"(?i){_COPY_NUMBER}(?:\.py|\.txt|\.failure)?\.\w+$", "", name)
    return Student(name), entry


# Which file is the answer


def _choose(student: Student, entries: list[_Entry], exercise: Exercise) -> Submission:
    """Read the only file of the right type, or among several the one with the exercise's name.

    A file in which the student has written nothing counts only if there is no other.
    """
    files = [each for each in entries if each.open is not None]
    if len(archives := _of_type(files, ".zip")) == 1:
        try:
            packed = _listed(_members(io.BytesIO(_content(archives[0], _OWN_ZIP_MAX))))
            files = [each for each in (*files, *packed) if each.open and each not in archives]
        except OSError as error:
            if not _of_type(files, exercise.suffix):
                return _unreadable(student, archives[0], error)
    candidates = _of_type(files, exercise.suffix)
    if not candidates:
        only = f", only {_names(files)}" if files else ""
        return Submission(student, "", problem=f"there is no {exercise.suffix} file{only}")
    named = [each for each in candidates if _is_named(each.name, exercise)]
    for group in (named, candidates):
        read = [_read(student, each) for each in group[:_CANDIDATES_MAX]]
        answers = [each for each in read if not _is_untouched(each, exercise)]
        if len(group) > _CANDIDATES_MAX or len({each.text for each in answers}) > 1:
            problem = f"there are several answers, {_names(group)}; keep one"
            return Submission(student, "", problem=problem)
        if answers:
            return answers[0]
    return _read(student, (named or candidates)[0])


def _is_untouched(submission: Submission, exercise: Exercise) -> bool:
    """Return whether a file is empty, or is as ``lab start`` has written it for anybody."""
    words = re.sub(r"(?m)^student .*", "", submission.text).split()
    is_empty = submission.problem == _EMPTY.format(submission.filename)
    return is_empty or words == exercise.template().split()


def _of_type(files: list[_Entry], suffix: str) -> list[_Entry]:
    # Notepad appends .txt to the name that is typed.
    return [each for each in files if each.name.lower().endswith((suffix, f"{suffix}.txt"))]


def _is_named(name: str, exercise: Exercise) -> bool:
    """Return whether a file has the exercise's name, or is a numbered copy of such a file."""
    stem = "[-_ ]?".join(map(re.escape, re.split("[-_]", exercise.name)))
    pattern = rf"{stem}(?:-\d+)?{_COPY_NUMBER}{re.escape(exercise.suffix)}(?:\.txt)?"
    return re.fullmatch(pattern, name, re.IGNORECASE) is not None


def _names(files: list[_Entry]) -> str:
    shown = ", ".join("/".join(each.parts) for each in files[:3])
    return shown if len(files) <= 3 else f"{shown} and {len(files) - 3} more"


def _read(student: Student, entry: _Entry) -> Submission:
    try:
        text = read_text(io.BytesIO(_content(entry, SIZE_MAX)), "replace")
    except OSError as error:
        return _unreadable(student, entry, error)
    if not text.strip():
        return Submission(student, entry.name, problem=_EMPTY.format(entry.name))
    if text.startswith("{\\rtf"):  # TextEdit and WordPad save this by default.
        problem = f"{entry.name} is rich text; save it as plain text"
        return Submission(student, entry.name, problem=problem)
    for number, line in enumerate(text.split("\n"), 1):
        if "\ufffd" in line.partition("#")[0]:  # In a comment, a wrong letter does no harm.
            shown = line.strip()[:40].replace("\ufffd", "?")
            doubt = f"{entry.name}, line {number}: {shown!r} is not valid UTF-8; save it as UTF-8"
            return Submission(student, entry.name, text, doubt=doubt)
    return Submission(student, entry.name, text)


def _content(entry: _Entry, size_max: int) -> bytes:
    assert entry.open is not None
    try:
        with entry.open() as file:
            return read_bytes(file, size_max)
    except _ZIP_ERRORS as error:
        raise OSError(0, "its ZIP is damaged or encrypted") from error


def _unreadable(student: Student, entry: _Entry, error: OSError) -> Submission:
    return Submission(student, entry.name, problem=f"cannot read {entry.name}: {error.strerror}")


# Folders and ZIPs


def _listed(entries: Iterator[_Entry]) -> list[_Entry]:
    found = list(islice(entries, _FILES_MAX + 1))
    if len(found) > _FILES_MAX:
        raise OSError(0, f"it has more than {_FILES_MAX:,} files")
    return [each for each in found if each.parts and not any(map(_is_litter, each.parts))]


def _is_litter(name: str) -> bool:
    # For somebody with a single name, registers put a dot in the place of the other.
    return is_hidden(name) and not name.startswith(". ")


def _walk(root: Path) -> Iterator[_Entry]:
    """Yield all that is below a folder, without following symbolic links."""
    os.listdir(root)  # ``os.walk`` would pass over an error here.
    for folder, folders, files in os.walk(root):
        folders[:] = sorted(name for name in folders if not _is_litter(name))
        parts = Path(folder).relative_to(root).parts
        yield from (_Entry((*parts, name), None) for name in folders)
        for name in sorted(files):
            yield _Entry((*parts, name), partial(_open_file, Path(folder, name)))


def _open_file(path: Path) -> BinaryIO:
    if path.is_symlink():  # It could point to another student's file, or to the secret.
        raise OSError(0, "it is a symbolic link")
    if not stat.S_ISREG(path.stat().st_mode):  # Reading a pipe or a device might never end.
        raise OSError(0, "it is no regular file")
    return path.open("rb")


def _members(file: BinaryIO) -> Iterator[_Entry]:
    try:
        archive = zipfile.ZipFile(file)
    except _ZIP_ERRORS as error:
        raise OSError(0, "it is no ZIP, or is damaged") from error
    for member in archive.infolist():
        name = member.filename.replace("\\", "/")  # as Windows PowerShell writes it
        if not member.flag_bits & _UTF8_NAME:  # Many programs write UTF-8 without saying so.
            with suppress(UnicodeError):
                name = name.encode("cp437").decode()
        parts = tuple(part for part in name.split("/") if part not in ("", ".", ".."))
        yield _Entry(parts, None if name.endswith("/") else partial(_open_member, archive, member))


def _open_member(archive: zipfile.ZipFile, member: zipfile.ZipInfo) -> BinaryIO:
    if stat.S_ISLNK(member.external_attr >> 16):
        raise OSError(0, "it is a symbolic link")
    if member.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
        # For the other methods, ``zipfile`` does not limit how much one read unpacks.
        raise OSError(0, "its ZIP has an unusual compression; unpack it")
    return cast(BinaryIO, archive.open(member))
