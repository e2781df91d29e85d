"""A stand-in for the files that a configuration is read from."""

import fnmatch


class Disk(dict[str, str]):
    """An in-memory file system in which /locked is not writable."""

    def read(self, path: str) -> bytes:
        if path not in self:
            raise FileNotFoundError(2, "No such file or directory")
        return self[path].encode()

    def find(self, pattern: str) -> list[str]:
        return sorted(path for path in self if fnmatch.fnmatch(path, pattern))

    def open_log(self, path: str) -> None:
        if path.startswith("/locked/"):
            raise PermissionError(13, "Permission denied")
        self.setdefault(path, "")

    def replace(self, path: str, content: bytes) -> None:
        self[path] = content.decode()
