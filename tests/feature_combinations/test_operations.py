"""Pairwise feature tests: each operation runs with each setting, on real processes.

A deployment is started once for each profile and goes through all of its operations. Before each
operation an application writes new keys; afterwards it must be able to read everything that it has
written.
"""

import contextlib
from pathlib import Path
from typing import Any, Final

import pytest

from tests.feature_combinations.deployments import Cluster, Deployment, SentinelGroup, Settings

SETTINGS: Final = {"TLS", "password", "ACL", "host names", "AOF", "maxmemory", "large values"}
PROFILES: Final = (
    ("password", "AOF", "maxmemory"),
    ("TLS", "ACL", "host names", "large values"),
)
COMMON: Final = ("full_sync", "planned_switch", "failover", "planned_switch", "restart", "backup")
OPERATIONS: Final[dict[type[Deployment], tuple[str, ...]]] = {
    SentinelGroup: COMMON,
    Cluster: ("reshard", *COMMON),
}


class Application:
    """A client that writes keys in all shards, and remembers them for later checks."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.strings: dict[str, bytes] = {}
        self.fields: dict[bytes, bytes] = {}

    def write(self, round_: int) -> None:
        strings = {f"app:{{{tag}}}:{round_}": b"value\r\n%d" % round_ for tag in "abc"}
        fields = {b"round-%d" % round_: b"x"}
        if round_ == 0 and "large values" in self.deployment.settings:
            strings["app:{b}:large"] = bytes(range(256)) * 12_000
            fields |= {b"field-%d" % number: b"%d" % number for number in range(10_000)}
        with self._client() as client:
            for key, value in strings.items():
                client.set(key, value, ex=3600)
            client.hset("app:{b}:hash", mapping=fields)
        self.strings |= strings
        self.fields |= fields

    def verify(self) -> None:
        with self._client() as client:
            wrong = [key for key, value in self.strings.items() if client.get(key) != value]
            assert not wrong
            assert all(client.ttl(key) > 0 for key in self.strings)
            assert client.hgetall("app:{b}:hash") == self.fields

    def _client(self) -> Any:
        return contextlib.closing(self.deployment.client())


def test_each_setting_is_in_a_profile() -> None:
    assert set().union(*PROFILES) == SETTINGS


@pytest.mark.slow
@pytest.mark.timeout(400)
@pytest.mark.parametrize("profile", PROFILES, ids=", ".join)
@pytest.mark.parametrize("kind", OPERATIONS, ids=lambda kind: kind.__name__)
def test_no_operation_loses_data(
    kind: type[Deployment], profile: tuple[str, ...], tmp_path: Path
) -> None:
    deployment = kind(Settings(profile, tmp_path), tmp_path)
    application = Application(deployment)
    with deployment:
        for round_, operation in enumerate(OPERATIONS[kind]):
            print(operation)  # the report of a failure ends with the operation that failed
            application.write(round_)
            deployment.wait_until_stable()
            getattr(deployment, operation)()
            deployment.wait_until_stable()
            application.verify()
