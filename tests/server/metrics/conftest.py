"""Helpers for the tests of ``metrics-port``."""

import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager

from prometheus_client.parser import text_string_to_metric_families

from pyredis import local

Labels = frozenset[tuple[str, str]]

_HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def http_get(port: int, path: str) -> str:
    with _HTTP.open(f"http://{local.HOST}:{port}{path}", timeout=20) as response:
        body: str = response.read().decode()
    return body


@contextmanager
def listening(command: list[str], port: int) -> Iterator[None]:
    """Run a program that serves /metrics on the port."""

    def answers() -> bool:
        try:
            return bool(http_get(port, "/metrics"))
        except OSError:
            return False

    with subprocess.Popen(command) as process:
        try:
            local.wait_until(answers, 60, f"{command[0]} answers")
            yield
        finally:
            process.kill()


class Scrape(dict[tuple[str, Labels], float]):
    """The samples at a port, by name and labels."""

    def __init__(self, port: int, path: str = "/metrics") -> None:
        # The parser would append _total to the names of counters that lack it.
        text = http_get(port, path).replace(" counter\n", " gauge\n")
        for family in text_string_to_metric_families(text):
            for each in family.samples:
                self[each.name, frozenset(each.labels.items())] = each.value

    def value(self, name: str, **labels: str) -> float | None:
        """Return the only sample that has this name and these labels, among others, or None."""
        found = [v for (n, own), v in self.items() if n == name and own >= labels.items()]
        assert len(found) <= 1
        return found[0] if found else None


def metered(program: local.Program) -> local.NodeSpec:
    """Describe a node or a Sentinel that has a metrics port."""
    directive = f"metrics-port {local.free_port()}"
    return local.NodeSpec(program, local.free_cluster_port(), directives=(directive,))


def metrics_port(member: local.Member) -> int:
    return next(int(each.split()[1]) for each in member.node.directives if "metrics-port" in each)


def scrape(member: local.Member) -> Scrape:
    return Scrape(metrics_port(member))


def sentinel_group(*directives: str) -> local.LocalSentinelGroup:
    servers = [metered(local.PYREDIS) for _ in range(3)]
    sentinels = [metered(local.PYREDIS_SENTINEL) for _ in range(3)]
    return local.LocalSentinelGroup(servers, sentinels, down_after_ms=1000, directives=directives)
