"""The systemd units: installed as documented on three hosts, verified, and their commands run.

systemd itself does not run. A unit's commands get its user, environment and directories, and a
notification socket. Its limits and its sandboxing options are only verified.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import socket
from collections import defaultdict
from dataclasses import replace
from typing import Final

from compat.deploy import scenarios
from compat.deploy.deployment import WAIT_S, Deployment, Inspection, Service, eventually
from compat.deploy.image import Image
from compat.deploy.sandbox import (
    FILES,
    GATEWAY,
    PATH,
    Context,
    Network,
    bind,
    documented,
    passed,
    require,
    run_documented,
)
from pyredis.protocol.client.info import parse_pairs

HOSTS: Final = [f"redis-{number}.example.com" for number in (1, 2, 3)]
_UNITS: Final = (
    *(f"pyredis@{role}.service" for role in ("node", "sentinel", "cluster")),
    *(f"pyredis-{job}@node.{kind}" for job in ("snapshot", "aof") for kind in ("service", "timer")),
)
_RCLONE_CONF: Final = f"""\
[store]
type = s3
provider = SeaweedFS
endpoint = http://{GATEWAY}:8333
access_key_id = test
secret_access_key = test
"""


class Unit:
    """An instance of an installed template, with its drop-ins."""

    def __init__(self, host: Context, name: str) -> None:
        template, instance = name.split("@")
        folder = host.path("/etc/systemd/system")
        self.settings: dict[str, list[str]] = defaultdict(list)
        for path in (folder / f"{template}@.service", *folder.glob(f"{name}.service.d/*.conf")):
            for key, value in _assignments(path.read_text().replace("%i", instance)):
                self.settings[key] = [*self.settings[key], value] if value else []
        (user,), (file,) = self.settings["User"], self.settings["EnvironmentFile"]
        lines = "\n".join([*self.settings["Environment"], host.path(file).read_text()])
        self.context = replace(
            host,
            user=":".join(host.run("id", option, user).strip() for option in ("-u", "-g")),
            folder=(self.settings["WorkingDirectory"] or ["/"])[-1],
            env={"PATH": PATH, **dict(_assignments(lines))},
        )
        for state in self.settings["StateDirectory"]:
            host.run("install", "-d", "-o", user, "-g", user, f"/var/lib/{state}")

    def commands(self, key: str) -> list[list[str]]:
        """Return the commands of ``ExecStart`` or ``ExecStop``, with variables expanded."""
        env = self.context.env
        return [
            shlex.split(re.sub(r"\$\{?(\w+)\}?", lambda found: env[found[1]], line))
            for line in self.settings[key]
        ]

    def run(self) -> str:
        """Run a oneshot unit, and return its output."""
        return "".join(self.context.run(*command) for command in self.commands("ExecStart"))


def _assignments(text: str) -> list[tuple[str, str]]:
    return re.findall(r"(?m)^(\w+)=(.*)$", text)


def _install(image: Image, network: Network, name: str, password: str) -> Context:
    """Create a host with /opt/pyredis, and follow the documentation on it."""
    host = Image().container(name, ["rclone"])
    host.namespace, host.folder = network.add_namespace(), "/checkout"
    network.attach(host.namespace, name)
    assert image.folder is not None
    bind(image.folder / "opt/pyredis", host.path("/opt/pyredis"))
    bind(FILES.parent, host.path("/checkout"))
    host.run("sh", "-ec", documented("systemd install") + documented("backup timers"))
    settings = host.path("/etc/pyredis/pyredis.env")
    text = settings.read_text().replace("REDISCLI_AUTH=", f"REDISCLI_AUTH={password}")
    settings.write_text(text.replace(f"PYREDIS_NAME={HOSTS[0]}", f"PYREDIS_NAME={name}"))
    host.path("/etc/pyredis/rclone.conf").write_text(_RCLONE_CONF)
    return replace(host, folder="/var/tmp")


def _start(image: Image) -> tuple[Deployment, list[Context]]:
    password = run_documented("password", "systemd certificates", env=os.environ)["REDISCLI_AUTH"]
    network = Network()
    hosts = [_install(image, network, name, password) for name in HOSTS]
    # An unknown key or value is only a warning, so any output counts as a failure.
    output = hosts[0].run("sh", "-c", f"systemd-analyze verify {' '.join(_UNITS)} 2>&1")
    require(not output, f"systemd-analyze has no complaints:\n{output}")
    passed("the units install as documented, and systemd-analyze verifies them")
    services, listeners = [], []
    for name, host in zip(HOSTS, hosts, strict=True):
        for role, metrics_port in (("node", 9121), ("sentinel", 9122)):
            unit = Unit(host, f"pyredis@{role}")
            path = unit.context.env["NOTIFY_SOCKET"] = f"/run/notify-{role}"
            listeners.append(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
            listeners[-1].bind(str(host.path(path)))
            host.path(path).chmod(0o666)
            (command,), hooks = unit.commands("ExecStart"), unit.commands("ExecStop")
            services.append(Service(name, unit.context, command, (), hooks))
            services[-1].metrics_port = metrics_port
    group = Deployment.start(services)
    for listener in listeners:
        with listener:
            listener.settimeout(WAIT_S)
            while b"READY=1" not in listener.recv(1024):
                pass
    passed("all six units report READY=1")
    return group, hosts


def check_group(image: Image, inspect: Inspection) -> None:
    """Run a node and a Sentinel on each of three hosts."""
    group, _ = _start(image)
    scenarios.stable_primary(group)
    scenarios.check_servers(group)
    inspect(group)
    scenarios.lose_primary_and_volume(group)
    scenarios.stop_primary(group)


def check_backups(image: Image, inspect: Inspection) -> None:
    """Run the timers' services against an S3 server, and restore the group from each backup."""
    group, (host, *_) = _start(image)
    storage = Image().container("s3", ["weed"])  # it needs a /tmp of its own
    storage.env |= {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
    storage.spawn("s3", "weed", "mini", "-dir=/var/tmp", f"-ip={GATEWAY}", "-admin.ui=false")
    snapshot, aof = Unit(host, "pyredis-snapshot@node"), Unit(host, "pyredis-aof@node")
    bucket = aof.context.env["BACKUP_REMOTE"]
    eventually(lambda: aof.context.run("rclone", "mkdir", bucket) == "", "the S3 server is up")
    node = scenarios.stable_primary(group)
    require(node is group.nodes[0], "the first host has the primary")

    node.call("MSET", "state", "in the snapshot", "large", os.urandom(5 << 20))
    snapshot.run()
    aof.run()
    node.call("SET", "state", "appended")
    output = aof.run()
    require(re.match(r"Shipped 1\.\dM", output), f"only the last piece is shipped again: {output}")
    passed("a snapshot and the AOF are shipped; after a write, only the AOF's last piece")

    node.call("SET", "state", "before the rewrite")
    old_files = set(os.listdir(node.data / "appendonlydir"))
    throttled = replace(aof.context, env=aof.context.env | {"RCLONE_BWLIMIT": "200k"})
    upload = throttled.spawn("upload", *aof.commands("ExecStart")[0])
    eventually(lambda: any(host.path("/var/tmp").glob("pyredis-ship-*/*")), "the upload begins")
    node.call("BGREWRITEAOF")
    eventually(
        lambda: len(old_files.intersection(os.listdir(node.data / "appendonlydir"))) == 1,
        "the rewrite deletes all old files but the manifest",
    )
    node.call("SET", "state", "after the rewrite")
    require(upload.poll() is None, "the rewrite ends during the upload")
    require(upload.wait(WAIT_S) == 0, "the upload succeeds")
    _restore(group, host, "fetch AOF", b"before the rewrite")
    passed("the group is restored from an upload during which the AOF was rewritten")
    _restore(group, host, "fetch snapshot", b"in the snapshot")
    passed("the group is restored from the snapshot")


def _restore(group: Deployment, host: Context, fetch: str, state: bytes) -> None:
    """Erase the data of all nodes, and restore it as documented."""
    primary, *replicas = group.nodes
    primary.call("FLUSHALL")
    for node in (*replicas, primary):
        node.stop()
    host.run("sh", "-ec", documented(fetch) + documented("restore"))
    shutil.rmtree(host.path("fetched"))
    primary.start()
    eventually(
        lambda: (
            all(
                parse_pairs(each.call("SENTINEL", "MASTER", "mymaster"))["flags"] == "master"
                for each in group.sentinels
            )
            and primary.call("PING")
        ),
        "the Sentinels see the primary",
    )
    for node in replicas:
        node.start()
    scenarios.stable_primary(group)
    for node in group.nodes:
        found = node.call("GET", "state"), node.call("STRLEN", "large")
        require(found == (state, 5 << 20), f"{node.host} has {state!r}, not {found}")
