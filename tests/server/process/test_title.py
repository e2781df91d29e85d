"""The process title: template expansion, and the title of a running server."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest

from pyredis.config.config import Config
from pyredis.server.process.title import title
from tests.support import PyredisProcess


def titled(**settings: object) -> str:
    config = Config()
    vars(config).update(settings)
    return title(config, "pyredis-server", "standalone", "/etc/redis.conf")


def test_default_template_shows_address_and_mode() -> None:
    assert titled() == "pyredis-server *:6379"
    assert titled(bind=("-::1",), port=0, tls_port=7000) == "pyredis-server ::1:7000"
    assert titled(port=0, unixsocket="/tmp/s") == "pyredis-server /tmp/s"
    cluster = title(Config(), "pyredis-server", "cluster", "")
    assert cluster == "pyredis-server *:6379 [cluster]"


def test_template_expands_all_variables_and_escaped_braces() -> None:
    template = "{{{title}}|{port}|{tls-port}|{unixsocket}|{config-file}"
    assert titled(proc_title_template=template) == "{pyredis-server}|6379|0||/etc/redis.conf"


@pytest.mark.skipif(sys.platform != "linux", reason="titles are written on Linux only")
def test_a_running_server_shows_its_title(node: PyredisProcess) -> None:
    shown = Path(f"/proc/{node.process.pid}/cmdline")
    assert shown.read_bytes().rstrip(b"\0") == b"pyredis-server 127.0.0.1:%d" % node.port
    name = Path(f"/proc/{node.process.pid}/comm").read_text().strip()
    assert name == "pyredis-server"
    client = node.client()
    client("CONFIG", "SET", "proc-title-template", "{title} {port} {listen-addr}{title}{title}")
    assert shown.read_bytes().startswith(b"pyredis-server %d 127" % node.port)
    assert client("PING") == b"PONG"


@pytest.mark.linux("titles are written on Linux only")
def test_the_title_hides_a_password_even_without_an_environment() -> None:
    """The library setproctitle finds the arguments through the environment, and fails here."""
    code = (
        "from pyredis.base.system import linux; linux.set_title('a title');"
        "print(open('/proc/self/cmdline').read())"
    )
    shown = subprocess.check_output([sys.executable, "-c", code, "secret"], env={})
    assert shown.rstrip(b"\0\n") == b"a title"


@pytest.mark.slow
@pytest.mark.linux("titles are written on Linux only")
@pytest.mark.parametrize(
    "words",
    [
        "cli -p {port} -a secret PING",
        "cli -u redis://:secret@127.0.0.1:{port} PING",
        "cli -p {port} AUTH secret",
        "backup 127.0.0.1:{port} copy -a secret",
        "cluster check 127.0.0.1:{port} -a secret",
        "doctor 127.0.0.1:{port} -a secret",
        "why 127.0.0.1:{port} -a secret",
    ],
)
def test_a_tool_hides_its_password_before_it_connects(words: str, tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(30)
        arguments = words.format(port=listener.getsockname()[1]).split()
        with subprocess.Popen([sys.executable, "-m", "pyredis", *arguments], cwd=tmp_path) as tool:
            try:
                with listener.accept()[0]:
                    shown = Path(f"/proc/{tool.pid}/cmdline").read_bytes()
            finally:
                tool.kill()
    assert shown.rstrip(b"\0") == f"pyredis {arguments[0]}".encode()
