"""The programs that ``--production`` runs alongside a group: Prometheus and HAProxy.

Both are configured from the files in ``deploy/``. Their ports, and those of the metrics, move with
the group's ``--port``; one that is in use, or that an outgoing connection could take, is replaced.
"""

import contextlib
import csv
import http.client
import json
import re
import shlex
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import pyredis
from pyredis.local import HOST, Process, StartError, free_port
from pyredis.local.ports import can_bind, reserve
from pyredis.protocol.client.blocking import Connection, Target, is_listening
from pyredis.tools.up.events import Event
from pyredis.tools.up.group import POLL_S, WatchedGroup
from pyredis.tools.up.layout import LOCALHOST, ports_of
from pyredis.tools.up.watch import SentinelStatus

_PROGRAMS: Final = {"prometheus": "Prometheus", "haproxy": "HAProxy"}
_USUAL_PORT: Final = Target().port
# These three are for a group on the usual port.
_PROXY_PORT: Final = 7379
_PROMETHEUS_PORT: Final = 9090
_METRICS_PORT: Final = 9121
_PERIOD_S: Final = 2  # of scrapes, and of the evaluation of rules
_WAIT_S: Final = 20.0


def shipped(name: str) -> Path:
    """Return the path of a file of ``deploy/``, in an installed package or else in a checkout."""
    package = Path(pyredis.__file__).parent
    installed = package / "deploy" / name
    return installed if installed.exists() else package.parent / "deploy" / name


def _proxy_bind(port: int) -> str:
    """Return HAProxy's line for a port on those addresses of ``localhost`` that it can have."""
    addresses = [f"{host}:{port}" for host in LOCALHOST if can_bind(host, port)]
    return f"bind {','.join(addresses)}\n"


class _Alert(NamedTuple):
    name: str
    instance: str  # the node that it concerns, or ""

    def __str__(self) -> str:
        return f"{self.name} ({self.instance})" if self.instance else self.name


class Companions:
    """The metrics ports of a group, and those of the two programs that are installed."""

    def __init__(self, group: WatchedGroup, home: Path, applications: Sequence[str]) -> None:
        """Prepare them before the group starts; ``applications`` get scraped. Raises OSError."""
        self._group = group
        self._home = home
        self._applications = applications
        self._taken = {port for node in group.layout.nodes for port in ports_of(node)}
        self._metrics: dict[str, str] = {}  # the address for each node
        for index, node in enumerate(group.layout.nodes):
            host = HOST if group.layout.site else node.host  # Metrics have no password.
            port = self._port(_METRICS_PORT + index, host)
            self._metrics[node.name] = f"{host}:{port}"
            # Not in the node's file, which is kept while the port may differ next time.
            options = ["--metrics-bind", host, "--metrics-port", str(port)]
            group.processes[node.name].command += options
        self._proxy_ports = self._port(_PROXY_PORT), self._port(_PROXY_PORT + 1)
        self._prometheus_port = self._port(_PROMETHEUS_PORT)
        self.processes: dict[str, Process] = {}

    def _port(self, usual: int, host: str = HOST) -> int:
        port = usual + self._group.layout.nodes[0].port - _USUAL_PORT
        if not reserve([port], [host]):
            port = free_port([host])
        while port in self._taken:
            port = free_port([host])
        return port

    def start(self) -> None:
        """Start the programs once the group runs, and wait for them. Raises StartError."""
        if shutil.which("prometheus"):
            self._start_prometheus()
        self._wait(self._is_healthy)
        if shutil.which("haproxy"):
            self._start_proxy()
        for process in self.processes.values():
            self._wait(partial(self._has_started, process))
            if not process.is_up:
                raise process.start_error()
        threading.Thread(target=self._watch_forever, daemon=True).start()

    def close(self) -> None:
        """Kill the programs."""
        for process in self.processes.values():
            process.close()

    def lines(self) -> Iterator[str]:
        """Yield the lines that say where the programs listen, or how to get them."""
        writes, reads = (f"{HOST}:{port}" for port in self._proxy_ports)
        if "haproxy" in self.processes and self._group.kind == "cluster":
            yield f"HAProxy:     {writes} leads to a primary, {reads} to a replica;"
            yield "             cluster clients can start there, and then route by slot"
        elif "haproxy" in self.processes:
            yield f"HAProxy:     {writes} for writes, {reads} for reads from replicas"
        if "prometheus" in self.processes:
            yield f"Prometheus:  http://{HOST}:{self._prometheus_port}/alerts"
        first = next(iter(self._metrics))
        yield f"Metrics:     http://{self._metrics[first]}/metrics for {first}, and so on"
        if missing := [name for name in _PROGRAMS if name not in self.processes]:
            titles = " and ".join(_PROGRAMS[name] for name in missing)
            yield f"For {titles}: apt install {' '.join(missing)} (or brew install)"

    def _wait(self, condition: Callable[[], bool]) -> None:
        """Wait for a limited time. If a fault is the reason, the status will show it."""
        deadline_s = time.monotonic() + _WAIT_S
        while not condition() and time.monotonic() < deadline_s:
            self._group.sleep(POLL_S)

    def _has_started(self, process: Process) -> bool:
        if not process.is_up:
            return True
        if process.name == "haproxy":
            return self._proxy_knows_roles()
        return is_listening(Target(HOST, self._prometheus_port))

    def _is_healthy(self) -> bool:
        """Return whether all replicas are connected, and primaries and Sentinels know it."""
        if any(isinstance(e, SentinelStatus) and e.down for e in self._group.seen.values()):
            return False
        names = (node.name for node in self._group.layout.servers)
        infos = (str(self._group.ask(name, ["INFO", "replication"])) for name in names)
        waits = "master_link_status:down|role:master.*min_slaves_good_slaves:0"
        return not any(re.search(waits, info, re.DOTALL) for info in infos)

    def _launch(self, name: str, file: str, text: str, *options: str, **variables: str) -> None:
        """Start a program in a directory of its own, which has its configuration file."""
        self.processes[name] = process = Process(
            [name, *options],
            Target(port=0),  # It is no Redis server.
            self._home / name,
            name,
            process_group=self._group.process_group,
            env=variables,
        )
        try:
            (process.folder / file).write_text(text, "utf-8", "surrogateescape")
        except OSError as error:
            raise StartError(f"cannot configure {name}: {error.strerror}") from error
        process.launch()

    # HAProxy

    def _start_proxy(self) -> None:
        layout = self._group.layout
        login = layout.logins["proxy"]
        text = shipped("proxies/haproxy.cfg").read_text("utf-8")

        def for_each_server(lines: re.Match[str]) -> str:
            return "".join(
                lines[1].replace("redis-1:6379", node.target.name).replace("redis-1", node.name)
                for node in layout.servers
            )

        # The first line of each list of servers is the pattern for ours.
        text = re.sub(
            r"(?m)^( +server \S*redis-1 .*\n)(?: +server \S*redis-[23] .*\n)+",
            for_each_server,
            text,
        )
        writes, reads = self._proxy_ports
        text = text.replace("bind :6379\n", _proxy_bind(writes))
        text = text.replace("bind :6380\n", _proxy_bind(reads))
        # Clients speak TLS with the servers themselves, so only the checks need a certificate.
        tls = f"check-ssl verify required ca-file {shlex.quote(login.ca_file)}"
        # Their handshake must end within the interval, also on a busy machine.
        text = re.sub(r"check inter \w+", lambda _: f"check inter 1s {tls}", text)
        # This number of connections fits the smallest usual limit on open files.
        text = re.sub(r"maxconn \d+", "maxconn 400\n    stats socket unix@status", text)
        options = ("-db", "-f", "haproxy.cfg")
        secret = f"{login.user} {login.password}"
        self._launch("haproxy", "haproxy.cfg", text, *options, REDISCLI_AUTH=secret)

    def _proxy_knows_roles(self) -> bool:
        """Return whether HAProxy's checks have found each role; at first it assumes all."""
        layout = self._group.layout
        rows = []
        status = Target(unix_path=str(self.processes["haproxy"].folder / "status"))
        with contextlib.suppress(OSError), Connection(status) as connection:
            connection.socket.sendall(b"show stat\n")
            with connection.socket.makefile(encoding="utf-8") as table:
                rows = [*csv.DictReader(table)]
        checks = [(row["# pxname"], row["check_status"].lstrip("* ")) for row in rows]
        return (
            all(result != "INI" for _, result in checks)
            and checks.count(("any_primary", "L7OK")) == layout.shards
            and checks.count(("replicas", "L7OK")) == len(layout.servers) - layout.shards
        )

    # Prometheus

    def _start_prometheus(self) -> None:
        nodes = [{"targets": [at], "labels": {"instance": n}} for n, at in self._metrics.items()]
        config = {
            "global": {"scrape_interval": f"{_PERIOD_S}s", "evaluation_interval": f"{_PERIOD_S}s"},
            "rule_files": [str(shipped("monitoring/alerts.yml"))],
            "scrape_configs": [
                {"job_name": "pyredis", "static_configs": nodes},
                {"job_name": "application", "static_configs": [{"targets": self._applications}]},
            ],
        }
        address = f"--web.listen-address={HOST}:{self._prometheus_port}"
        options = "--config.file=prometheus.yml", "--storage.tsdb.path=data", address
        self._launch("prometheus", "prometheus.yml", json.dumps(config, indent=2), *options)

    def _watch_forever(self) -> None:
        """Report the alerts that begin or end, and the programs that exit."""
        group = self._group
        running = dict(self.processes)
        known: dict[_Alert, str] = {}
        while running:
            time.sleep(_PERIOD_S / 2)
            for name in [name for name, process in running.items() if not process.is_up]:
                details = tuple(running.pop(name).log_tail(3).splitlines())
                group.announce(Event(time.time(), name, "exited; its log ends:", details=details))
            with contextlib.suppress(OSError, ValueError, KeyError, http.client.HTTPException):
                firing = self._firing() if "prometheus" in running else {}
                for alert in sorted(firing.keys() - known.keys()):
                    group.announce(
                        Event(time.time(), "alert", f"{alert.name} fires: {firing[alert]}")
                    )
                for alert in sorted(known.keys() - firing.keys()):
                    group.announce(Event(time.time(), "alert", f"{alert} has ended"))
                known = firing
                group.alerts = tuple(map(str, sorted(firing)))

    def _firing(self) -> dict[_Alert, str]:
        """Return the summary of each firing alert."""
        connection = http.client.HTTPConnection(HOST, self._prometheus_port, timeout=_PERIOD_S)
        with contextlib.closing(connection):
            connection.request("GET", "/api/v1/alerts")
            alerts = json.load(connection.getresponse())["data"]["alerts"]
        summaries = {}
        for each in alerts:
            if each["state"] == "firing":
                alert = _Alert(each["labels"]["alertname"], each["labels"].get("instance", ""))
                summaries[alert] = each["annotations"]["summary"]
        return summaries
