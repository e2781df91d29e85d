"""The interactive prompt, on prompt_toolkit: history, completion with Tab, and argument hints."""

import contextlib
import functools
import os
import re
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from prompt_toolkit import PromptSession
from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document
from prompt_toolkit.history import FileHistory
from prompt_toolkit.layout.processors import AfterInput

from pyredis.protocol.client.blocking import ClientError
from pyredis.protocol.quoting import split_args
from pyredis.protocol.specs.synopsis import plain
from pyredis.tools.console import ToolError
from pyredis.tools.redis_cli.session import Session, is_quit

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import Spec

_SECRET: Final = re.compile(
    r"\b(auth2?|setuser|requirepass|(master|primary)auth|(auth|sentinel|key-file)-pass)\b", re.I
)
"""Lines with these words may contain a password, and are not saved."""

_KEYWORD: Final = re.compile(r"(?<![\w-])[A-Z][A-Z0-9_-]*(?![\w-])")

_HELP: Final = """\
Type a command, such as: SET greeting "hello"
  Tab            complete a command or an option
  Up, Ctrl-R     recall or search earlier commands
  help COMMAND   describe a command and its arguments
  clear          clear the screen
  quit           exit (or Ctrl-D)
"""


def interact(session: Session) -> int:
    """Run the commands that are typed, until Ctrl-D, Ctrl-C or ``quit``."""

    def current_hint() -> str:
        return "" if editor.app.is_done else hint(editor.default_buffer.text)

    editor: PromptSession[str] = PromptSession(
        history=_CommandHistory(Path.home() / ".pyredis_history"),
        completer=_Completer(),
        complete_while_typing=False,
        input_processors=[AfterInput(current_hint, style="ansibrightblack")],
        reserve_space_for_menu=4,
    )
    line = ""
    while True:
        try:
            database = session.database
            session.connect(is_interactive=True)
            if session.database == database:  # else the line was meant for another database
                session.run_line(os.fsencode(line))
        except (ClientError, ToolError) as error:
            print(error, file=sys.stderr)
        except KeyboardInterrupt:
            print()  # the end of a stream, or of a long wait
        try:
            line = editor.prompt(session.prompt)
        except EOFError, KeyboardInterrupt:
            return 0
        if is_quit(os.fsencode(line)):
            return 0
        match line.upper().split():
            case ["CLEAR"]:
                editor.app.renderer.clear()
            case ["HELP" | "?", *words]:
                print(describe(" ".join(words)) if words else _HELP, end="")
            case _:
                continue
        line = ""


@functools.cache
def all_specs() -> dict[str, Spec]:
    """Return the commands of all kinds of server, by upper-case name such as ``CONFIG GET``."""
    from pyredis.cluster.server import commands as cluster
    from pyredis.sentinel.server import commands as sentinel

    tables = sentinel.command_table(), cluster.command_table()
    entries = (entry for table in tables for entry in table.all(with_families=True))
    return {entry.spec.name: entry.spec for entry in entries}


def _find(words: Sequence[str]) -> tuple[Spec | None, Sequence[str]]:
    """Return the command that upper-case words begin with, and its arguments."""
    for length in (2, 1):
        if len(words) >= length and (spec := all_specs().get(" ".join(words[:length]))):
            return spec, words[length:]
    return None, words


def _subcommands(name: str) -> list[str]:
    return sorted(each.split()[1] for each in all_specs() if each.startswith(f"{name} "))


def describe(name: str) -> str:
    """Return the help text for a command, given its name in upper case."""
    spec = all_specs().get(name)
    if spec is None:
        return f"Unknown command {name!r}.\n"
    text = f"{spec.name} {plain(spec.usage)}\n  {spec.summary}\n  Since {spec.since}.\n"
    if subcommands := _subcommands(name):
        text += f"  Subcommands: {', '.join(subcommands)}\n"
    return text


def completions(words: Sequence[str]) -> list[str]:
    """Return the commands, subcommands or options that can follow these upper-case words."""
    if words[:1] == ["HELP"]:
        words = words[1:]
    if not words:
        return sorted(name for name in all_specs() if " " not in name)
    spec, _ = _find(words)
    if spec is None:
        return []
    return _subcommands(spec.name) or sorted(set(_KEYWORD.findall(plain(spec.usage))))


def hint(line: str) -> str:
    """Return the part of a command's synopsis that the line has not supplied yet.

    >>> hint("expire session ")
    'seconds [NX|XX|GT|LT]'
    """
    try:
        words = [os.fsdecode(word).upper() for word in split_args(os.fsencode(line))]
    except ValueError:  # inside quotes
        return ""
    spec, arguments = _find(words)
    if spec is None:
        return ""
    parts = list(_top_level_parts(plain(spec.usage)))
    skip = 0  # the values that belong to the last option
    for word in arguments:
        required = next((part for part in parts if not part.startswith("[")), None)
        reachable = parts if required is None else parts[: parts.index(required) + 1]
        option = next((part for part in reachable if word in _KEYWORD.findall(part)), None)
        if skip:
            skip -= 1
        elif option is not None:
            parts.remove(option)
            skip = _value_count(option, word)
        elif required is not None:
            del parts[: len(reachable)]
    text = " ".join(parts)
    return text if line.endswith(" ") or not text else f" {text}"


def _value_count(option: str, keyword: str) -> int:
    """Return how many values must follow a keyword: 1 for EX in ``[EX seconds|KEEPTTL]``."""
    choice = next(each for each in option.split("|") if keyword in _KEYWORD.findall(each))
    _, _, values = choice.partition(keyword)
    required, _, _ = values.partition("[")
    return len(required.strip("]> ").split())


def _top_level_parts(synopsis: str) -> Iterator[str]:
    """Split a synopsis at the spaces that are outside all brackets."""
    depth = 0
    words = []
    for word in synopsis.split():
        words.append(word)
        depth += sum(map(word.count, "[<")) - sum(map(word.count, "]>"))
        if depth <= 0:
            yield " ".join(words)
            depth = 0
            words = []


class _Completer(Completer):
    def get_completions(self, document: Document, event: CompleteEvent) -> Iterator[Completion]:
        before, _, typed = document.text_before_cursor.rpartition(" ")
        for word in completions(before.upper().split()):
            if word.startswith(typed.upper()):
                yield Completion(word.lower() if typed.islower() else word, -len(typed))


class _CommandHistory(FileHistory):
    """A history file that only its owner can read, without passwords. It may be unwritable."""

    def load_history_strings(self) -> list[str]:
        with contextlib.suppress(OSError):
            return list(super().load_history_strings())
        return []

    def store_string(self, string: str) -> None:
        if not _SECRET.search(string):
            with contextlib.suppress(OSError, UnicodeError):
                Path(os.fsdecode(self.filename)).touch(0o600)
                super().store_string(string)
