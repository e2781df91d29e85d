"""Loads a student's rules for the members of a Raft group, as in ``pyredis up raft --rules``."""

import sys
import traceback
from types import ModuleType

from pyredis.base.system.text import read_text
from pyredis.course.exercises.submission import show_exception
from pyredis.raft.adapter import adapted
from pyredis.raft.contract import METHODS
from pyredis.raft.rules import Raft


def load_rules(path: str) -> type[Raft]:
    """Run a file that replaces ``raft/rules.py``, and return its class. Raises ValueError."""
    module = sys.modules["own_rules"] = ModuleType("own_rules")  # A dataclass looks it up there.
    module.__file__ = path
    try:
        exec(compile(read_text(path, "replace"), path, "exec", dont_inherit=True), vars(module))
    except (Exception, SystemExit) as error:
        frames = traceback.extract_tb(error.__traceback__)
        lines = [each.lineno for each in frames if each.filename == path]
        place = f"{path}, line {lines[-1]}" if lines else path
        raise ValueError(f"{place}: {show_exception(error)}") from error
    found = getattr(module, "Raft", None)
    if not isinstance(found, type):
        raise ValueError(f"{path} defines no class Raft")
    if missing := [name for name in METHODS if not hasattr(found, name)]:
        raise ValueError(f"{path}: the class Raft lacks {', '.join(missing)}")
    return adapted(found)
