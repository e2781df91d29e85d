"""Fixtures for the tests of the network layer."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import trustme

from tests.server.net.helpers import LOOPS, Bench
from tests.server.net.rig import Rig


@pytest.fixture
def start() -> Iterator[Callable[..., Rig]]:
    """A function that starts a server with the given settings, for the duration of the test."""
    with contextlib.ExitStack() as stack:
        yield lambda **settings: Rig(stack, **settings)


@pytest.fixture(params=LOOPS)
def bench(request: pytest.FixtureRequest) -> Iterator[Bench]:
    bench = Bench(LOOPS[request.param]())
    yield bench
    bench.close()


@pytest.fixture(scope="module")
def authority() -> trustme.CA:
    return trustme.CA()


@pytest.fixture
def tls_bench(bench: Bench, authority: trustme.CA, tmp_path: Path) -> Bench:
    """A link driver on its own event loop, set up with tls-replication and a certificate."""
    node = authority.issue_cert("node.example")
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    node.cert_chain_pems[0].write_to_path(tmp_path / "cert.pem")
    node.private_key_pem.write_to_path(tmp_path / "key.pem")
    bench.config.set(
        [
            ("tls-ca-cert-file", str(tmp_path / "ca.pem")),
            ("tls-cert-file", str(tmp_path / "cert.pem")),
            ("tls-key-file", str(tmp_path / "key.pem")),
            ("tls-replication", "yes"),
        ]
    )
    bench.driver.tls.load()
    return bench
