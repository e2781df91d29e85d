"""Fixtures for the tests of the link driver."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
import trustme

from tests.server.net.helpers import LOOPS, Bench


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
