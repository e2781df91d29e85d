"""Detects whether a running server uses a directory, and would overwrite files restored there.

A server's working directory is its ``dir`` setting, so on Linux ``/proc`` reveals it, whatever the
server's port. If no such process is visible (no ``/proc``, or the server is in a container), the
node that is expected to use the directory is asked for its ``dir``.
"""

from __future__ import annotations

import os
import re

from pyredis.base.system.linux import processes_in
from pyredis.protocol.client.blocking import Client, ClientError, Target, is_listening

_SERVER = re.compile(rb"(redis|valkey|keydb)-server")


def find_folder_user(folder: str, target: Target) -> str:
    """Return a description of the server that uses a directory, or "" if none does.

    ``target`` is the node to ask if no local process is found.
    """
    if not os.path.isdir(folder):
        return ""
    for process_id, command_line in processes_in(folder):
        if _SERVER.search(command_line):
            return f"The server with PID {process_id}"
    if not (target.port and is_listening(target)):
        return ""
    there = _folder_of(target)
    if there and os.path.isdir(there):
        return f"The node at {target.name}" if os.path.samefile(there, folder) else ""
    if not os.listdir(folder):
        return ""
    return f"Perhaps the node at {target.name} (set REDISCLI_AUTH to let this tool ask it)"


def _folder_of(target: Target) -> str:
    """Return a node's ``dir`` setting, or "" if it cannot be read."""
    try:
        with Client(target, 2.0) as client:
            return client.config("dir")
    except ClientError:
        return ""
