"""Small disks in memory, which a test can fill. They need Linux and root."""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path


def hide_mounts() -> None:
    """Give this process its own mounts, so that none outlives it. Call this before any thread."""
    os.unshare(os.CLONE_NEWNS)
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)


@contextlib.contextmanager
def small_disk(path: Path, size: str) -> Iterator[Path]:
    """Mount a disk of a size such as ``4m`` at a new path, and yield an empty folder on it."""
    path.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", path], check=True)
    try:
        (path / "data").mkdir()
        yield path / "data"
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


def fill(folder: Path, *, is_full: bool = True) -> None:
    """Use up the disk of a ``small_disk`` folder with a file beside it, or delete that file."""
    ballast = folder.with_name("ballast")
    if not is_full:
        ballast.unlink(missing_ok=True)
        return
    with contextlib.suppress(OSError), ballast.open("ab", buffering=0) as file:
        while True:
            file.write(bytes(1 << 16))
