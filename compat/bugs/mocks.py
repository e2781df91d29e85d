"""``python -m compat.bugs.mocks``: does any common mock reach a server of ``pyredis.testing``?

    python -m compat.bugs.mocks                      the whole matrix
    python -m compat.bugs.mocks os.listdir gevent    only these patches

Each cell is a new process, in which one name is patched around the first use of one feature of one
kind of server. Then the patch ends, and all features are used on that server and on a new one. The
rule: **each cell must give the same result as the same steps on Redis 8.8.** That build has no
JSON, so there the expected reply is a constant. gevent cannot be undone, and is installed into its
own environment.
"""

import _socket
import argparse
import contextlib
import importlib
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from typing import Any, Final
from unittest import mock

import redis

from pyredis import testing  # as under pytest, this alone precedes the patches
from pyredis.base.starting import load
from pyredis.testing.originals import uses_gevent

NAMES: Final = """
    builtins.open builtins.print builtins.__import__ importlib.import_module io.open
    os.listdir os.scandir os.getpid os.getcwd os.getenv os.urandom os.stat os.remove os.makedirs
    os.path.exists os.path.isfile os.path.isdir os.path.join os.path.abspath os.path.dirname
    pathlib.Path pathlib.Path.open pathlib.Path.exists pathlib.Path.read_bytes glob.glob
    shutil.rmtree tempfile.mkdtemp subprocess.Popen subprocess.run
    time.time time.time_ns time.sleep time.monotonic time.perf_counter datetime.datetime
    random.random random.Random random.choice uuid.uuid4 secrets.token_hex
    hashlib.sha1 hashlib.sha256 json.loads json.dumps pickle.loads re.compile logging.getLogger
    threading.Thread threading.Timer threading.Lock threading.RLock threading.Event
    threading.Condition threading.get_ident asyncio.sleep gc.collect
    socket.socket socket.create_connection socket.getaddrinfo socket.socket.connect
    select.select selectors.DefaultSelector ssl.SSLContext sys.exit sys.stdout
""".split()
PATCHES: Final[dict[str, Callable[[], Any]]] = {
    **{name: lambda name=name: mock.patch(name) for name in NAMES},
    "os.environ": lambda: mock.patch.dict(os.environ, clear=True),
    "sys.platform": lambda: mock.patch("sys.platform", "win32"),
    "sys.modules": lambda: mock.patch.dict(sys.modules, {"sdk": mock.Mock()}),
    "sys.modules[json]": lambda: mock.patch.dict(sys.modules, json=mock.Mock(), hashlib=None),
    "gevent": lambda: contextlib.nullcontext(importlib.import_module("gevent.monkey").patch_all()),
}
KINDS: Final = ("FakeRedis", "Server", "session")
_CELL_S: Final = 20
_JSON: Final = b"[1,2]"


class _PlainConnection(redis.Connection):
    """A connection that works under a patch of ``socket``, so that the server has to accept it."""

    def _connect(self) -> Any:
        sock = sys.modules["gevent.socket"].socket() if uses_gevent() else _socket.socket()
        sock.connect(("127.0.0.1", self.port))
        return sock


class Site:
    """A new server of one kind, or "Redis" at a port, and a client that is connected to it."""

    def __init__(self, kind: str, redis_port: int) -> None:
        self.kind, self.port = kind, redis_port
        if kind == "FakeRedis":
            self.server = testing.FakeServer()
        elif kind != "Redis":
            self.server = testing.Server() if kind == "Server" else _session_server()
            self.port = self.server.port
        self.client = self.connect()
        self.client.ping()

    def connect(self) -> Any:
        """Return a new client."""
        options: dict[str, Any] = {"lib_name": None, "lib_version": None, "protocol": 2}
        if self.kind == "FakeRedis":
            return testing.FakeRedis(server=self.server, **options)
        pool = redis.ConnectionPool(_PlainConnection, port=self.port, **options)
        return redis.Redis(connection_pool=pool)


def _session_server() -> Any:
    return load("pyredis.testing.session.parent").SessionServer([])


def _json(site: Site) -> object:
    if site.kind == "Redis":
        return _JSON
    site.client.execute_command("JSON.SET", "document", "$", '{"a":1,"b":{"a":2}}')
    return site.client.execute_command("JSON.GET", "document", '$..["a"]')


def _save(site: Site) -> object:
    site.client.set("saved", "value")
    payload = site.client.execute_command("DUMP", "saved")
    return site.client.save(), site.client.restore("copy", 0, payload, replace=True)


def _login(site: Site) -> object:
    client = site.connect()
    client.execute_command("ACL SETUSER", "ada", "on", ">secret", "+@all")
    return client.auth("secret", "ada"), client.acl_whoami()


def _fault(site: Site) -> object:
    if site.kind == "Redis":
        return [True]
    seen: list[bool] = []
    rival = site.connect()
    rival.ping()
    faults = site.server.faults
    with faults.before_next(lambda: seen.append(rival.set("key", 1)), where=lambda call: call.keys):
        site.connect().get("key")
    return seen


FEATURES: Final[dict[str, Callable[[Site], object]]] = {
    "Lua": lambda site: site.client.eval("return cjson.encode({redis.sha1hex('')})", 0),
    "JSON": _json,
    "save": _save,
    "blocking": lambda site: site.client.blpop("empty", 0.01),
    "connection": _login,
    "fault": _fault,
}
START: Final = "start"  # the server is imported and started under the patch, too


def cell(patch: str, feature: str, kind: str, redis_port: int) -> str:
    """Return what the steps of one cell give, as text. They run in a forked process."""
    reader, writer = os.pipe()
    if not (child := os.fork()):
        signal.alarm(_CELL_S)
        try:
            results = _steps(patch, feature, kind, redis_port)
        except BaseException as error:
            results = [error]
        os.write(writer, repr(results).encode())
        os._exit(0)
    os.close(writer)
    os.waitpid(child, 0)
    with open(reader) as output:
        return output.read() or "it hangs or crashes"


def _steps(patch: str, feature: str, kind: str, redis_port: int) -> list[object]:
    site = None if feature == START else Site(kind, redis_port)
    with PATCHES[patch]():
        site = site or Site(kind, redis_port)
        results = [use(site) for name, use in FEATURES.items() if feature in (name, START)]
    # A session has only one server.
    later = site, site if kind == "session" else Site(kind, redis_port)
    return results + [use(each) for each in later for use in FEATURES.values()]


def differences(patch: str, redis_port: int) -> list[str]:
    """Return a line for each cell of a patch that differs from Redis, or in which Redis fails."""
    lines = []
    for feature in (*FEATURES, START):
        expected = cell(patch, feature, "Redis", redis_port)
        if repr(_JSON) not in expected:
            lines.append(f"{patch}, {feature}: the patch breaks the client: {expected}")
        for kind in KINDS:
            if (found := cell(patch, feature, kind, redis_port)) != expected:
                lines.append(f"{patch}, {feature}, {kind}: {found}")
    return lines


def check(patches: list[str], redis_port: int) -> int:
    """Print the result for each patch, and return the exit status."""
    count = 0
    for patch in patches:
        lines = differences(patch, redis_port)
        print("\n".join(lines) or f"{patch}: as on Redis", flush=True)
        count += len(lines)
    print(f"{len(patches) * (len(FEATURES) + 1) * len(KINDS)} cells, {count} differences")
    return int(count > 0)


def main() -> int:
    """Run the command line. Return 1 if a cell differs from Redis."""
    parser = argparse.ArgumentParser("python -m compat.bugs.mocks", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("patch", nargs="*", help="all by default")
    parser.add_argument("--redis-port", type=int, help=argparse.SUPPRESS)
    options = parser.parse_args()
    patches = options.patch or list(PATCHES)
    if unknown := set(patches) - PATCHES.keys():
        parser.error(f"there is no patch {min(unknown)!r}")
    if options.redis_port:
        return check(patches, options.redis_port)
    # Starting Redis imports parts of pyredis, so the cells are forked from another process.
    from compat import environments

    python = sys.executable
    if "gevent" in patches:
        packages = ["redis", "gevent", "python-jsonpath", "google-re2"]
        python = environments.python_environment(
            "mocks", environments.own_requirements() + packages
        )
    with environments.new_server((environments.redis_server(),)) as reference:
        command = [python, "-Wignore", "-m", "compat.bugs.mocks", f"--redis-port={reference.port}"]
        return subprocess.call([*command, *patches], cwd=environments.ROOT)


if __name__ == "__main__":
    sys.exit(main())
