"""Helpers for the ACL tests: a fake ACL file, logging in, and reading ACL LOG."""

from typing import Any

from tests.support import EngineClient


class MemoryFiles:
    """A fake disk with one file, whose operations can be made to fail."""

    def __init__(self, text: bytes) -> None:
        self.text = text
        self.broken = False

    def read(self, path: str) -> bytes:
        if self.broken:
            raise OSError(2, "No such file or directory")
        return self.text

    def replace(self, path: str, content: bytes) -> None:
        if self.broken:
            raise OSError(28, "No space left on device")
        self.text = content


def become(client: EngineClient, *rules: str, name: str = "joe") -> EngineClient:
    """Create a user with these rules, and return a new connection authenticated as that user."""
    assert client("ACL", "SETUSER", name, "on", "nopass", *rules) == b"OK"
    other = client.another()
    assert other("AUTH", name, "any") == b"OK"
    return other


def log(client: EngineClient) -> list[dict[str, Any]]:
    """Return the entries of ACL LOG."""
    return [
        dict(zip((name.decode() for name in entry[::2]), entry[1::2], strict=True))
        for entry in client("ACL", "LOG")
    ]


def logged(client: EngineClient) -> Any:
    """Return the reason, context and object of the newest ACL LOG entry, as one string."""
    entry = log(client)[0]
    return entry["reason"] + b" " + entry["context"] + b" " + entry["object"]
