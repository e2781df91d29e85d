"""After CONFIG REWRITE, a file with includes still loads and yields the same configuration."""

import contextlib
import subprocess
from pathlib import Path

import pytest

from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.config.file import Loader, parse_command_line, rewrite_file
from pyredis.config.kinds import encode
from pyredis.engine.acl.users import Acl
from tests.config.doubles import Disk
from tests.support import REDIS_SERVER, WireClient, free_port
from tests.support.processes import until

TABLE = command_table()
USERS = "user joe on >pw ~a* +get\nuser ann off\n"
CASES = {
    "users": ("include a.conf", USERS, [], {}),
    "upper case": ("INCLUDE a.conf", USERS, [], {}),
    "a user was changed": ("include a.conf", USERS, [], {"joe": "+set"}),
    "a user came": ("include a.conf\nuser bob on", USERS, [], {"eve": "on"}),
    "the default user": ("include a.conf", "user default on >pw ~* +@all", [], {}),
    "its password": ("include a.conf", "user default on >pw +@all", [("requirepass", "x")], {}),
    "save points": ("save 7 7\ninclude a.conf", "save 900 1\nsave 300 2", [], {}),
    "other save points": ("save 7 7\ninclude a.conf", "save 900 1", [("save", "60 3")], {}),
    "no save points": ("include a.conf\nsave 8 8", "save 900 1", [("save", "")], {}),
    "a setting": ("hz 20\ninclude a.conf", "hz 30", [("hz", "40")], {}),
    "a default": ("include a.conf", "hz 30\nappendonly yes", [("hz", "10")], {}),
    "no password": ("include a.conf", "requirepass x\nmasterauth y", [("requirepass", "")], {}),
    "addresses": ("include a.conf", "bind 127.0.0.1", [("bind", "* -::*")], {}),
    "limits": (
        "include a.conf", "client-output-buffer-limit normal 5 5 5",
        [("client-output-buffer-limit", "normal 0 0 0 pubsub 1 1 1")], {},
    ),
    "names of commands": ("rename-command GET G\ninclude a.conf", "rename-command SET S\n" + USERS,
                          [("hz", "40")], {"joe": "+@all"}),
    "includes within": ("include b.conf\ntimeout 3", "hz 30\n" + USERS, [("hz", "40")], {}),
}  # fmt: skip


class Server:
    """The settings and users of a server started from the files on a disk."""

    def __init__(self, disk: Disk) -> None:
        self.config = Config("/srv")
        loader = Loader(self.config, disk, "Redis", "7.2.4")
        loader.load(parse_command_line(["redis.conf"]))
        self.acl = Acl(TABLE, self.config)
        if self.config.requirepass:
            self.password()
        for user in self.acl.configured(self.config.users)[0]:
            self.acl.users[user.name] = user

    def password(self) -> None:
        """Set the default user's password from ``requirepass``."""
        user = self.acl.default_with_password(encode(self.config.requirepass))
        self.acl.users[user.name] = user

    def facts(self) -> object:
        """Return the server's settings and users, which must be the same after a restart."""
        return self.config.get(["*"]), self.acl.file_text(), sorted(self.config.renamed_commands)


def changed(case: str) -> tuple[Disk, Server]:
    """Apply a test case's configuration changes; return the rewritten files and the server."""
    main, included, settings, users = CASES[case]
    disk = Disk({"/srv/redis.conf": main, "/srv/a.conf": included, "/srv/b.conf": "include a.conf"})
    server = Server(disk)
    server.config.set(settings)
    if "requirepass" in dict(settings):
        server.password()
    for name, rules in users.items():
        user = server.acl.changed_user(name.encode(), rules.encode().split())
        server.acl.users[user.name] = user
    rewrite_file("/srv/redis.conf", server.config, disk, users=server.acl.config_lines)
    assert disk["/srv/a.conf"] == included
    return disk, server


@pytest.mark.parametrize("case", CASES)
def test_rewritten_file_yields_the_same_configuration(case: str) -> None:
    disk, server = changed(case)
    once = disk["/srv/redis.conf"]
    again = Server(disk)
    assert again.facts() == server.facts()
    rewrite_file("/srv/redis.conf", again.config, disk, users=again.acl.config_lines)
    assert disk["/srv/redis.conf"].rstrip("\n") == once.rstrip("\n")


def test_include_is_kept_while_it_is_still_valid() -> None:
    for case in ("users", "a user came", "a setting", "no save points"):
        assert "\ninclude a.conf\n" in "\n" + changed(case)[0]["/srv/redis.conf"]
    assert "joe" not in changed("a user came")[0]["/srv/redis.conf"]


@pytest.mark.needs("redis-server")
@pytest.mark.parametrize(
    "case", ["users", "a user was changed", "other save points", "no password"]
)
def test_redis_loads_the_rewritten_file(case: str, tmp_path: Path) -> None:
    disk, server = changed(case)
    for path, text in disk.items():
        lines = [line for line in text.split("\n") if not line.startswith("dir ")]
        (tmp_path / Path(path).name).write_text("\n".join(lines))
    port = free_port()
    options = ["--port", str(port), "--dir", str(tmp_path), "--ignore-warnings", "ARM64-COW-BUG"]
    checked = subprocess.run(
        [str(REDIS_SERVER), "redis.conf", *options, "--daemonize", "yes"],
        cwd=tmp_path, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert checked.returncode == 0, checked.stdout + checked.stderr
    clients: list[WireClient] = []

    def listens() -> bool:
        with contextlib.suppress(ConnectionRefusedError):
            clients.append(WireClient(port))
        return bool(clients)

    until(listens)
    (client,) = clients
    try:
        # Not save: only one of several save lines after an include counts.
        for name in ("hz", "requirepass"):
            assert client("CONFIG", "GET", name)[1].decode() == server.config.show(name)
        names = [line.split()[1] for line in client("ACL", "LIST")]
        assert names == server.acl.names()
    finally:
        client.send("SHUTDOWN", "NOSAVE")
        client.close()
