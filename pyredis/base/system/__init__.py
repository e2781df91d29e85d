"""Everything that differs between Linux, macOS and Windows, behind one interface.

No other package tests ``sys.platform`` or uses a module, call or signal that one of these systems
lacks; ``tests/style/test_tidy.py`` enforces that. Each function here works on every system,
unless its docstring names a condition. This package imports nothing else of pyredis.

- ``files.py``: opening, renaming, syncing and locking files; joining paths
- ``text.py``: finding and decoding the text files that users write
- ``replacing.py``: writing a whole file, so that a failure leaves the old one
- ``sockets.py``: socket options, Unix sockets, selectors and the event loop
- ``private_socket.py``: connections between processes of one user
- ``signals.py``: the ways in which this process can be asked to end
- ``processes.py``: starting, suspending and stopping other processes; daemons and restarts
- ``pipes.py``: requests to a child process, with a timeout
- ``foreground.py``: running a user's command with this process's terminal and signals
- ``watchdog.py``: kills the processes that a program has started, however that program ends
- ``limits.py``: limits on the CPU time and memory of a process
- ``usage.py``: the memory, CPU time and descriptors of this process
- ``shortage.py``: one line about a lack of memory, threads, descriptors or disk space
- ``console.py``: encodings, standard output and syslog
- ``linux.py``: tuning that only Linux offers, and that does nothing elsewhere
- ``win32.py``: the Windows API calls that the modules above use; private to this package

docs/reference/platforms.md describes the differences that a user can see.
"""

import os
import sys

IS_LINUX = sys.platform == "linux"

NAME = {"linux": "Linux", "darwin": "macOS", "win32": "Windows"}.get(sys.platform, sys.platform)
"""The name of the operating system, for messages."""

CAN_FORK = hasattr(os, "fork") and os.environ.get("PYREDIS_NO_FORK", "") in ("", "0")
"""Whether background saves run in a child process. Otherwise they run in a thread, as they always
do on Windows; ``PYREDIS_NO_FORK=1`` selects that on any system."""

UNAVAILABLE_DIRECTIVES: dict[str, str] = {}
"""The directives that must keep their default on this system, each with an alternative."""

if sys.platform != "linux":
    UNAVAILABLE_DIRECTIVES["socket-mark-id"] = "only Linux can mark packets"
    UNAVAILABLE_DIRECTIVES["oom-score-adj"] = "only Linux has an OOM score"
if sys.platform == "win32":
    UNAVAILABLE_DIRECTIVES["daemonize"] = "start the server in its own window, or as a service"
    UNAVAILABLE_DIRECTIVES["syslog-enabled"] = "use logfile"
    UNAVAILABLE_DIRECTIVES["unixsocket"] = "use a TCP port on 127.0.0.1"
