"""The real functions of the standard library, whatever a test has replaced.

A server shares its interpreter with the test, and so with ``mock.patch`` and gevent. Two rules keep
them apart:

1. The server binds what it needs when it is imported (``from os import urandom``), so that a later
   patch does not reach it. Its threads and sockets are those of the modules ``_thread`` and
   ``_socket``, because the classes of ``threading`` and ``socket`` call functions that get patched.
2. Whatever it imports or sets up late, it does inside ``unpatched``.

This module notes the real functions when it is imported. Under pytest, that is before any conftest.

Late imports go through ``pyredis/base/starting.py``, where that thread alone sees the real standard
library. A new server searches only the modules that its start uses for patches.
"""

from __future__ import annotations

import builtins
import contextlib
import sys
from _thread import LockType
from collections.abc import Callable, Iterable, Iterator
from importlib import import_module
from types import ModuleType
from typing import Any, Final

from pyredis.base import starting

_MODULES: Final[dict[str, ModuleType]] = {}  # of the standard library, or imported by a server
_NAMESPACES: Final[dict[ModuleType, dict[str, Any]]] = {}  # as they were before any patch
_OF_THE_PLATFORM: Final = ("platform", "name", "version_info")  # constants that tests patch


def _note(name: str, module: ModuleType) -> None:
    _MODULES[name] = module
    if name.partition(".")[0] in sys.stdlib_module_names and isinstance(module, ModuleType):
        saved_by_gevent = getattr(sys.modules.get("gevent.monkey"), "saved", {}).get(name, {})
        _NAMESPACES[module] = vars(module) | saved_by_gevent


for _name in ("hashlib", "hmac", "json", "random", "selectors", "subprocess"):
    import_module(_name)  # now, since a test may be the first to import it, and then patch it
for _name, _module in list(sys.modules.items()):
    if _name.partition(".")[0] in sys.stdlib_module_names or _name.startswith("pyredis"):
        _note(_name, _module)

_THREAD: Final = _NAMESPACES[_MODULES["_thread"]]
get_ident: Final[Callable[[], int]] = _THREAD["get_ident"]
allocate_lock: Final[Callable[[], LockType]] = _THREAD["allocate_lock"]
_LOCK: Final = _THREAD["RLock"]()
_unpatched_threads: Final[list[int]] = []  # at most one
_full_searches: Final[list[contextlib.ExitStack]] = []  # the one in effect, if any


class _UnpatchedModule(ModuleType):
    """A patched module that shows its real functions, but only to the thread in ``unpatched``."""

    def __new__(cls, *args: Any) -> Any:
        return ModuleType(*args)  # importlib creates its modules with ``type(sys)``

    def __getattribute__(self, name: str) -> Any:
        real = _NAMESPACES[self]
        # Other values, such as ``sys.stdout``, are meant to change.
        is_constant = name in real and (callable(real[name]) or name in _OF_THE_PLATFORM)
        if is_constant and get_ident() in _unpatched_threads:
            return real[name]
        # Not super(): another thread, or code from the JIT, can get here after the class is back.
        return ModuleType.__getattribute__(self, name)


@contextlib.contextmanager
def unpatched(*only: str) -> Iterator[None]:
    """Let this thread see the real functions and modules. Other threads keep seeing the patches.

    Modules that a test has removed from ``sys.modules`` return, so that none is imported twice.
    Searching all modules for patches takes longer than starting a server, so code that imports
    nothing names the ``only`` ones that it uses.
    """
    with _LOCK, contextlib.ExitStack() as undo:
        if not _unpatched_threads:
            _unpatched_threads.append(get_ident())
            undo.callback(_unpatched_threads.clear)
        if not _full_searches:  # Imports nest, and one search serves them all.
            _hide_patches([_MODULES[name] for name in only] or _NAMESPACES, undo)
            if not only:
                _full_searches.append(undo)
                undo.callback(_full_searches.clear)
                for name, module in _MODULES.items():
                    if sys.modules.setdefault(name, module) is not module:
                        _replace(sys.modules, name, module, undo)
                undo.callback(_note_new_modules, set(sys.modules))
        yield


def _hide_patches(modules: Iterable[ModuleType], undo: contextlib.ExitStack) -> None:
    for module in modules:
        if type(module) is ModuleType and vars(module) != _NAMESPACES[module]:
            module.__class__ = _UnpatchedModule
            undo.callback(setattr, module, "__class__", ModuleType)
    # These names are not looked up through their module, so they have to be replaced.
    for name in ("__import__", "open"):
        if vars(builtins)[name] is not _NAMESPACES[builtins][name]:
            _replace(vars(builtins), name, _by_thread(name), undo)


def _by_thread(name: str) -> Callable[..., Any]:
    real = _NAMESPACES[builtins][name]
    patch = vars(builtins)[name]

    def choose(*args: Any, **options: Any) -> Any:
        return (real if get_ident() in _unpatched_threads else patch)(*args, **options)

    return choose


def _replace(names: dict[str, Any], name: str, value: object, undo: contextlib.ExitStack) -> None:
    def put_back() -> None:
        if names.get(name) is value:  # otherwise another thread has ended the patch meanwhile
            names[name] = patch

    patch = names[name]
    names[name] = value
    undo.callback(put_back)


def _note_new_modules(known: set[str]) -> None:
    for name in sys.modules.keys() - known:
        _note(name, sys.modules[name])


starting.guards.append(unpatched)


def uses_gevent() -> bool:
    """Return whether gevent has patched the standard library."""
    return "socket" in getattr(sys.modules.get("gevent.monkey"), "saved", ())


def as_greenlet(function: Callable[[], object]) -> Callable[[], None]:
    """Return a function for any thread, which runs ``function`` as a greenlet of this one.

    Under gevent, a socket works only in the thread that has created it.
    """
    gevent = sys.modules["gevent"]
    loop = gevent.get_hub().loop

    def call() -> None:
        def start() -> None:
            greenlets.append(gevent.spawn(function))
            greenlets[0].rawlink(lambda _: running.release())

        greenlets: list[Any] = []
        running = allocate_lock()
        running.acquire()
        loop.run_callback_threadsafe(start)
        running.acquire()
        if greenlets[0].exception is not None:
            raise greenlets[0].exception

    return call


class Thread:
    """A thread of the operating system, which starts at once and does not keep Python alive."""

    def __init__(self, function: Callable[..., object], *args: object) -> None:
        self._running = allocate_lock()
        self._running.acquire()
        self.ident: int = _THREAD["start_new_thread"](self._run, (function, *args))

    def _run(self, function: Callable[..., object], *args: object) -> None:
        try:
            function(*args)
        finally:
            self._running.release()

    def join(self, timeout_s: float = -1) -> bool:
        """Wait until the thread has ended, and return whether it has. -1 means no timeout."""
        if has_ended := self._running.acquire(timeout=timeout_s):
            self._running.release()
        return has_ended
