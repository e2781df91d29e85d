"""How ACL files and settings are read, compared with Redis."""

import re
from contextlib import ExitStack, closing
from pathlib import Path
from random import Random

import pytest

from pyredis import local
from pyredis.base.interfaces.system import ManualClock
from pyredis.config.config import Config
from pyredis.config.file import CommandLine, DiskFiles, FatalConfigError, resolve_dir
from pyredis.server.assembly import DataKind, Ports, StartError, build_node, load_config
from pyredis.server.inmemory.children import InlineChildren
from pyredis.server.inmemory.disk import SimDisk
from tests.compat.behavior.servers import connect, start
from tests.support import ServerProcess

pytestmark = pytest.mark.needs("micromamba")

ACL_FILES = [
    "# comment",
    "  # c\nuser a on",
    "#user a on",
    "user a on # c",
    "; c",
    "user  a on",
    "user a  on",
    "user a\ton",
    "USER a on",
    "user a ON ~* +GET",
    'user a "on"',
    "user a on\r\nuser b off\r\n",
    'user "a b" on',
    "user a ( +get  ~a )",
    "user a\nuser a",
    "user",
    "user a +nope -nope bad bad",
    "user a %R~a %W~b %RW~c %~d",
    "user a +select|0",
    "user a on\x0b",
    "user a" + " ~key" * 700,
    "user a >" + "p" * 1100 + " on",
]


def test_acl_files_are_read_alike(stack: ExitStack, reference_server: str, tmp_path: Path) -> None:
    path = tmp_path / "users.acl"
    path.touch()
    programs = (reference_server,), local.STAND_IN
    clients = [connect(stack, program, "--aclfile", str(path)) for program in programs]
    for text in ACL_FILES:
        path.write_bytes(text.encode())
        theirs, ours = ((each("ACL", "LOAD"), each("ACL", "LIST")) for each in clients)
        assert ours == theirs, text


CONFIG_FILES = [
    "hz 5 # comment",
    "HZ 5",
    "\"hz\" '5'",
    "hz +5",
    "hz 05",
    "hz 5\\",
    "maxmemory 1gB",
    "maxmemory 1.5gb",
    "maxmemory -1",
    "appendfsync ALWAYS",
    "appendonly 1",
    "save",
    'save ""\r\nsave 1 2\r\nsave "3 4"',
    'masterauth "a\\x41\\n"',
    "masterauth 'a\\'b'",
    'masterauth "a"b',
    "masterauth a b",
    "module.setting 1",
    "module.setting",
    "include",
    "include /nowhere",
    "include /nowhere/*.conf",
    'user a on "(+get ~a)"',
    "user a +nope",
    "user a (+get",
    'user "a b"',
    "user a\r\nuser a",
    "aclfile /dev/null\r\nuser a",
    "rename-command GET SET",
    "slaveof no one",
    "rename-command get x\r\nrename-command x y",
    "replicaof a 65536",
    "list-max-ziplist-entries 1",
    "lua-replicate-commands yes",
    'oom-score-adj-values "1 2 3"',
    "latency-tracking-info-percentiles",
    'notify-keyspace-events ""',
    "client-output-buffer-limit slave 1 2 3 pubsub 1mb 2 3",
    "dbfilename a/b",
    "maxmemory-clients 101%",
    "shutdown-on-sigint save now",
    "gopher-enabled no",
    "  # indented comment",
]


@pytest.mark.parametrize("text", CONFIG_FILES)
def test_configuration_files_are_read_alike(
    stack: ExitStack, reference_server: str, tmp_path: Path, text: str
) -> None:
    """Both refuse to start, or both have the same value of the first directive."""
    path = tmp_path / "redis.conf"
    path.write_text(text)
    name = text.split()[0].strip('"').lower()
    try:
        server = ServerProcess((reference_server,), str(path))
        stack.callback(server.close)
        server.server.wait_until_ready()
        with closing(server.client()) as client:
            theirs = [each.decode() for each in client("CONFIG", "GET", name)[1:]]
    except local.StartError:
        theirs = None
    config, files = Config(str(tmp_path), resolve_dir), DiskFiles()
    try:
        load_config(DataKind, config, files, CommandLine(str(path)))
        ports = Ports(ManualClock(), Random(1), SimDisk(), InlineChildren(print), files)
        build_node(DataKind(), config, ports)
        ours = [value for _, value in config.get([name])]
    except FatalConfigError, StartError:
        ours = None
    assert ours == theirs


@pytest.mark.parametrize(
    "options",
    ["", "--protected-mode no", "--requirepass secret"],
)
def test_the_warning_without_a_password(
    stack: ExitStack, reference_server: str, options: str
) -> None:
    found = []
    for program in ((reference_server,), local.STAND_IN):
        server = start(stack, program, *options.split()).server
        found.append(re.findall("WARNING: Redis does not.*", server.log_tail(99)))
    assert found[1] == found[0]
    assert len(found[0]) == ("requirepass" not in options)
