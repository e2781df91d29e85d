"""Importing this module makes a Python on Linux resemble one on macOS.

It reports that platform, and loses what macOS lacks: ``/proc``, epoll and other calls of Linux, and
all loopback addresses but 127.0.0.1. It gains only ``F_FULLFSYNC``, so kqueue remains untested.
"""

import _socket
import builtins
import errno
import fcntl
import io
import os
import resource
import select
import socket
import sys
import sysconfig
import types

LINUX_ONLY = {
    os: """O_PATH fdatasync memfd_create pidfd_open pipe2 posix_fadvise posix_fallocate
        sched_getaffinity sched_setaffinity waitid""",
    resource: "RUSAGE_THREAD prlimit",
    select: "epoll",
    socket: "SO_MARK SO_PEERCRED TCP_CORK TCP_INFO TCP_QUICKACK TCP_USER_TIMEOUT",
}


def hide_proc(module, name):
    real = getattr(module, name)

    def without_proc(*arguments, **options):
        if arguments and str(arguments[0]).startswith("/proc"):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), arguments[0])
        return real(*arguments, **options)

    setattr(module, name, staticmethod(without_proc))  # like a built-in, it is never bound
    for functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if real in functions:
            functions.add(getattr(module, name))


def restrict_loopback(name):
    def restricted(sock, address):
        host = address[0] if sock.family == socket.AF_INET else ""
        if str(host).startswith("127.") and host != "127.0.0.1":
            raise OSError(errno.EADDRNOTAVAIL, os.strerror(errno.EADDRNOTAVAIL))
        return getattr(_socket.socket, name)(sock, address)

    setattr(socket.socket, name, restricted)


def control(fd, command, *arguments, real=fcntl.fcntl, sync=os.fsync):
    return sync(fd) if command == fcntl.F_FULLFSYNC else real(fd, command, *arguments)


sysconfig.get_config_vars()  # they are found by the name of the platform
sys.platform = "darwin"
sys.modules["_scproxy"] = proxies = types.ModuleType("_scproxy")  # urllib imports it there
proxies._get_proxies = dict
proxies._get_proxy_settings = lambda: {"exclude_simple": False}
for module, names in LINUX_ONLY.items():
    for name in names.split():
        vars(module).pop(name, None)
fcntl.F_FULLFSYNC, fcntl.fcntl = 51, control
socket.TCP_KEEPALIVE = vars(socket).pop("TCP_KEEPIDLE")
for name in ("open", "stat", "listdir", "scandir", "readlink"):
    hide_proc(os, name)
hide_proc(io, "open")
builtins.open = io.open
restrict_loopback("bind")
restrict_loopback("connect")
