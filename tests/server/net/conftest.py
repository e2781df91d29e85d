"""Fixtures for the tests of the network layer."""

import contextlib
import ssl
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import trustme

from tests.server.net.helpers import LOOPS, Bench
from tests.server.net.rig import HOST, Rig
from tests.support import free_port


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


@pytest.fixture(scope="module")
def tls_files(authority: trustme.CA, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    """The settings that give a node its certificate, its key and the authority that it trusts."""
    folder = tmp_path_factory.mktemp("tls")
    node = authority.issue_cert(HOST)
    contents = {
        "tls_ca_cert_file": authority.cert_pem,
        "tls_cert_file": node.cert_chain_pems[0],
        "tls_key_file": node.private_key_pem,
    }
    for setting, content in contents.items():
        content.write_to_path(folder / setting)
    return {setting: folder / setting for setting in contents}


@pytest.fixture(params=["tcp", "tls"])
def start_each_transport(
    request: pytest.FixtureRequest, start: Callable[..., Rig], tls_files: dict[str, Path]
) -> Callable[..., Rig]:
    """Like ``start``, but the test runs a second time with clients that connect over TLS."""

    def start_with_tls(**settings: Any) -> Rig:
        rig = start(port=0, tls_port=free_port(), **tls_files, **settings)
        rig.client_tls = ssl.create_default_context(cafile=tls_files["tls_ca_cert_file"])
        rig.client_tls.load_cert_chain(tls_files["tls_cert_file"], tls_files["tls_key_file"])
        return rig

    return start_with_tls if request.param == "tls" else start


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
