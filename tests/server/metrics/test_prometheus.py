"""The files in deploy/monitoring, run by Prometheus."""

import json
import re
import subprocess
import urllib.error
import urllib.parse
from functools import partial
from pathlib import Path
from typing import Any

import prometheus_client
import pytest

from pyredis import local
from pyredis.caching.stats import Stats
from tests.server.metrics.conftest import http_get, listening, metrics_port, sentinel_group
from tests.support import ROOT

FILES = ROOT / "deploy" / "monitoring"
SPEEDUP = 20  # all durations in the files are divided by this, so 2m becomes 6s
FILL = "redis.call('SETRANGE', 'k' .. redis.call('INCR', 'n'), 100000, 'x')"


@pytest.mark.needs("promtool")
def test_alert_rules_pass_their_unit_tests() -> None:
    subprocess.run(["promtool", "test", "rules", "alerts_test.yml"], cwd=FILES, check=True)
    tested = set(re.findall(r"alertname: (\w+)\n", (FILES / "alerts_test.yml").read_text()))
    assert tested == set(re.findall(r"alert: (\w+)", (FILES / "alerts.yml").read_text()))


def accelerate(text: str) -> str:
    def shorter(found: re.Match[str]) -> str:
        return f"{int(found[1]) * {'s': 1000, 'm': 60_000}[found[2]] // SPEEDUP}ms"

    return re.sub(r"\b(\d+)([sm])\b", shorter, text)


def query(port: int, expression: str) -> list[Any]:
    try:
        reply = http_get(port, "/api/v1/query?" + urllib.parse.urlencode({"query": expression}))
    except urllib.error.HTTPError as error:
        if error.code != 503:  # still starting
            raise
        return []
    series: list[Any] = json.loads(reply)["data"]["result"]
    return [each for each in series if each["value"][1] != "NaN"]


@pytest.mark.needs("prometheus")
@pytest.mark.slow
def test_alerts_fire_and_end_and_the_dashboard_has_data(
    tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    port = local.free_port()
    command = ["prometheus", f"--web.listen-address={local.HOST}:{port}"]
    command += [f"--config.file={tmp_path}/prometheus.yml", f"--storage.tsdb.path={tmp_path}/data"]

    def fires(alert: str, *request: object) -> bool:
        """Send the request to the primary, if there is one, and check the alert."""
        stats.count("misses")
        for _ in range(20 if request else 0):
            primary.call(*request)
        return bool(query(port, f'ALERTS{{alertname="{alert}",alertstate="firing"}}'))

    def has_data(expression: str) -> bool:
        stats.count("misses")
        return bool(query(port, expression))

    def wait_for(alert: str, is_firing: bool, *request: object) -> None:
        what = f"{alert} {'fires' if is_firing else 'ends'}"
        local.wait_until(lambda: fires(alert, *request) is is_firing, 60, what, poll_s=0.1)

    # An application, whose reads all miss.
    server, _ = prometheus_client.start_http_server(0, local.HOST)
    request.addfinalizer(server.server_close)
    request.addfinalizer(server.shutdown)
    stats = Stats("shop", is_exported=True)

    with sentinel_group("maxmemory 20mb") as group:
        ports = map(metrics_port, group.members)
        config = accelerate((FILES / "prometheus.yml").read_text())
        config = re.sub(r"[\w-]+:9121", lambda _: f"{local.HOST}:{next(ports)}", config)
        config += f"          - {local.HOST}:{server.server_port}\n"
        (tmp_path / "prometheus.yml").write_text(config)
        (tmp_path / "alerts.yml").write_text(accelerate((FILES / "alerts.yml").read_text()))
        with listening(command, port):
            primary = group.primary()
            wait_for("RedisLowHitRate", True, "GET", "a")
            wait_for("CacheLowHitRate", True, "GET", "a")
            primary.call("SET", "a", "1")
            wait_for("RedisLowHitRate", False, "GET", "a")

            primary.kill()
            primary = group.wait_for_failover(primary)
            wait_for("RedisDown", True, "GET", "a")
            wait_for("RedisFailover", True)
            panels = json.loads((FILES / "dashboard.json").read_text())["panels"]
            for expression in (each["expr"] for panel in panels for each in panel["targets"]):
                text = expression.replace("$job", "cache").replace("$__rate_interval", "1m")
                local.wait_until(partial(has_data, text), what=text)

            assert not fires("RedisSaveFailed")
            (primary.folder / "dump.rdb").unlink(missing_ok=True)
            (primary.folder / "dump.rdb").mkdir()
            primary.call("BGSAVE", "SCHEDULE")
            wait_for("RedisSaveFailed", True)
            with next(e for e in group.servers if e.is_up and e is not primary).paused():
                wait_for("RedisReplicationLag", True, "INCR", "a")

            assert not fires("RedisMemoryHigh")
            primary.call("CONFIG", "SET", "maxmemory", "100kb")
            wait_for("RedisMemoryHigh", True)
            assert not fires("RedisEvictingKeys")
            primary.call("CONFIG", "SET", "maxmemory", "20mb", "maxmemory-policy", "allkeys-lru")
            wait_for("RedisEvictingKeys", True, "EVAL", FILL, 0)
            assert not fires("RedisSentinelQuorumLost")
            for each in group.sentinels[1:]:
                each.kill()
            wait_for("RedisSentinelQuorumLost", True)
            primary.kill()
            wait_for("RedisReplicationLinkDown", True)
