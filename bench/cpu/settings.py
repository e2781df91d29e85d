"""The settings under which requests are measured, and how a server is started with each."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from tempfile import TemporaryDirectory
from typing import Final

from bench.cpu.workloads import KEYS, Command
from bench.servers import Server, Target
from pyredis.cluster.model.slots import SLOTS, slot_of
from pyredis.local import free_port, wait_until
from pyredis.protocol.client.blocking import Target as Address
from pyredis.testing.server import issue_certificate

_READY_S: Final = 60.0
# The room for data on a server that evicts. With 4 MiB, Redis is full while it doubles its tables
# at 16,384 keys, and then it sometimes refuses a write.
_SPARE_BYTES: Final = 5 << 20


@dataclass(frozen=True)
class Setting:
    """A way to configure the server and its clients."""

    name: str
    title: str
    options: str = ""  # for the server's command line
    handshake: Sequence[Command] = ()  # what each client sends first
    tls: bool = False
    replica: bool = False
    cluster: bool = False
    evicts: bool = False  # maxmemory is a little above what the empty server uses
    password: str = ""  # of the default user
    unix: bool = False  # the clients connect to a Unix socket
    multi: bool = False  # each pipeline is a transaction


_AOF: Final = "--appendonly yes --appendfsync everysec --auto-aof-rewrite-percentage 0"
_LRU: Final = "--maxmemory 1gb --maxmemory-policy allkeys-lru"
_USER: Final = "--user app on >secret ~session:* ~app:* &* +@all -@admin"
_BCAST: Final = ("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "app:")
_ALL: Final = (
    Setting("plain", ""),
    Setting("acl", "a user with key patterns", _USER, [("AUTH", "app", "secret")]),
    Setting("password", "requirepass", "", [("AUTH", "secret")], password="secret"),
    Setting("unix", "a Unix socket", unix=True),
    Setting("tls", "TLS", tls=True),
    Setting("default", "the default persistence", "--save 3600 1"),  # pyredis writes a journal
    Setting("aof", "AOF", _AOF),
    Setting("replica", "a replica", replica=True),
    Setting("maxmemory", "maxmemory", _LRU),
    Setting("lfu", "maxmemory with LFU", "--maxmemory 1gb --maxmemory-policy allkeys-lfu"),
    Setting("no-touch", "CLIENT NO-TOUCH", "", [("CLIENT", "NO-TOUCH", "ON")]),
    Setting("notifications", "keyspace notifications", "--notify-keyspace-events KEA"),
    Setting("tracking", "client tracking", "", [("HELLO", 3), ("CLIENT", "TRACKING", "ON")]),
    Setting("bcast", "tracking in BCAST mode", "", [("HELLO", 3), _BCAST]),
    Setting("resp3", "RESP3", "", [("HELLO", 3)]),
    Setting("cluster", "cluster mode", cluster=True),
    Setting("multi", "MULTI", multi=True),
    Setting("production", "AOF, a replica and LRU", f"{_AOF} {_LRU}", replica=True),
    Setting("evicting", "eviction", _LRU, evicts=True),
)
SETTINGS: Final = {setting.name: setting for setting in _ALL}


@contextmanager
def deployed(target: Target, setting: Setting, core: int) -> Iterator[tuple[Server, Address]]:
    """Start a server with a setting; yield it and the address that its clients connect to."""
    with ExitStack() as stack:
        options = [*setting.options.split(), "--repl-diskless-sync-delay", "0"]
        address = None
        if setting.tls:
            files = issue_certificate(stack, "")
            address = Address(port=free_port(), tls=True, ca_file=str(files["tls-ca-cert-file"]))
            options += [word for name, path in files.items() for word in (f"--{name}", str(path))]
            options += ["--tls-port", str(address.port), "--tls-auth-clients", "no"]
        if setting.unix:
            address = Address(unix_path=f"{stack.enter_context(TemporaryDirectory())}/socket")
            options += ["--unixsocket", address.unix_path]
        if setting.cluster:
            options += ["--cluster-enabled", "yes", "--cluster-port", str(free_port())]
            options += ["--cluster-require-full-coverage", "no"]
        server = stack.enter_context(Server(Target(target.name, (*target.command, *options)), core))
        if setting.cluster:
            _assign_slots(server)
        if setting.replica:
            replica = stack.enter_context(Server(target, core))
            replica.call("REPLICAOF", *server.address)
            wait_until(
                lambda: "state=online" in server.info("replication").get("slave0", ""),
                _READY_S,
                "the replica is online",
            )
        if setting.evicts:
            used = int(server.info("memory")["used_memory"])
            server.call("CONFIG", "SET", "maxmemory", used + _SPARE_BYTES)
        if setting.password:
            server.call("CONFIG", "SET", "requirepass", setting.password)
            server.target = server.target._replace(password=setting.password)
        yield server, address or server.target


def _assign_slots(server: Server) -> None:
    """Give a node all slots but an unused one, so that it has to check the slot of every key."""
    unused = min(set(range(1, SLOTS - 1)).difference(map(slot_of, KEYS)))
    server.call("CLUSTER", "ADDSLOTSRANGE", 0, unused - 1, unused + 1, SLOTS - 1)
    wait_until(
        lambda: b"cluster_state:ok" in server.call("CLUSTER", "INFO"), _READY_S, "the cluster is up"
    )
