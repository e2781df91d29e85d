"""TLS as clients see it: certificates, versions, cipher suites and connection shutdown."""

import asyncio
import contextlib
import shutil
import socket
import ssl
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import redis.asyncio
import trustme

from pyredis.base.system.processes import terminate
from pyredis.local.waiting import wait_until
from pyredis.server.net.tls import user_names
from tests.support import PyredisProcess, WireClient, free_port


@pytest.fixture(scope="module")
def authority() -> trustme.CA:
    return trustme.CA(key_type=trustme.KeyType.RSA)


@pytest.fixture(scope="module")
def certificates(authority: trustme.CA, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("certificates")
    server = authority.issue_cert("localhost", "127.0.0.1", key_type=trustme.KeyType.RSA)
    server.private_key_pem.write_to_path(folder / "key.pem")
    for blob in server.cert_chain_pems:
        blob.write_to_path(folder / "cert.pem", append=True)
    authority.cert_pem.write_to_path(folder / "ca.pem")
    return folder


class TLSNode(PyredisProcess):
    """A node with a TLS port in addition to the plaintext one."""

    def __init__(self, folder: Path, *options: str) -> None:
        self.tls_port = free_port()
        super().__init__(
            "--save", "", "--tls-port", str(self.tls_port),
            "--tls-cert-file", str(folder / "cert.pem"), "--tls-key-file", str(folder / "key.pem"),
            "--tls-ca-cert-file", str(folder / "ca.pem"), *options,
        )  # fmt: skip

    def tls_client(self, context: ssl.SSLContext) -> WireClient:
        """Return a connection that detects an unclean TLS shutdown."""
        client = WireClient(self.tls_port)
        client.socket = context.wrap_socket(
            client.socket, server_hostname="localhost", suppress_ragged_eofs=False
        )
        return client


@pytest.fixture(scope="module")
def tls_node(certificates: Path) -> Iterator[TLSNode]:
    """A node that does not require client certificates."""
    node = TLSNode(certificates, "--tls-auth-clients", "no", "--loglevel", "verbose")
    yield node
    node.close()


@pytest.fixture
def trusting(authority: trustme.CA) -> ssl.SSLContext:
    context = ssl.create_default_context()
    authority.configure_trust(context)
    return context


def test_tls_auth_clients_controls_client_certificates(
    authority: trustme.CA, certificates: Path, trusting: ssl.SSLContext
) -> None:
    node = TLSNode(certificates)
    try:
        with pytest.raises((ssl.SSLError, ConnectionError)):
            node.tls_client(trusting)("PING")  # tls-auth-clients is on by default
        known = ssl.create_default_context()
        authority.configure_trust(known)
        authority.issue_cert("client.example").configure_cert(known)
        client = node.tls_client(known)
        assert client("SET", "k", b"z" * 2_000_000) == b"OK"
        assert len(client("GET", "k")) == 2_000_000
        plain = node.client()
        assert plain("CONFIG", "SET", "tls-auth-clients", "no") == b"OK"
        assert node.tls_client(trusting)("PING") == b"PONG"
        assert client("PING") == b"PONG"
        # An unsupported setting is rejected, not ignored.
        assert b"Unable to update TLS" in plain("CONFIG", "SET", "tls-groups", "unknown")
        is_set = plain("CONFIG", "SET", "tls-groups", "X25519") == b"OK"
        assert is_set == hasattr(known, "set_groups")
        if not hasattr(known, "set_ciphersuites"):
            refused = plain("CONFIG", "SET", "tls-ciphersuites", "TLS_AES_128_GCM_SHA256")
            assert b"Unable to update TLS configuration" in refused
            assert node.tls_client(trusting)("PING") == b"PONG"
    finally:
        node.close()


def test_garbage_on_the_tls_port_does_not_affect_other_clients(
    tls_node: TLSNode, trusting: ssl.SSLContext
) -> None:
    client = tls_node.tls_client(trusting)
    noise = WireClient(tls_node.tls_port)
    noise.socket.sendall(b"PING\r\n")
    with contextlib.suppress(ConnectionResetError):
        while noise.socket.recv(1 << 16):
            pass
    assert client("PING") == b"PONG"
    tls_node.wait_for("Error accepting a client connection: ")


def test_server_does_not_start_without_a_certificate() -> None:
    node = PyredisProcess("--tls-port", "1", wait=False)
    try:
        assert node.finish() == 1
        assert "Failed to configure TLS" in node.log
    finally:
        node.close()


# Connection shutdown


def test_close_notify_disconnects_the_client_immediately(
    tls_node: TLSNode, trusting: ssl.SSLContext
) -> None:
    """TLS can end while TCP stays open. Such a client must not receive a popped element."""
    waiting, plain = tls_node.tls_client(trusting), tls_node.client()
    waiting.send("BLPOP", "jobs", 0)
    while b"blocked_clients:1\r\n" not in plain("INFO", "clients"):
        pass
    waiting.socket.unwrap()  # returns once the server has sent its close_notify
    assert plain("RPUSH", "jobs", "one") == 1
    assert plain("LPOP", "jobs") == b"one"


@pytest.mark.unix("on Windows, the connection ends only with that of TCP; see end_input")
def test_requests_sent_with_close_notify_are_answered(
    tls_node: TLSNode, trusting: ssl.SSLContext
) -> None:
    """As after a TCP half-close, earlier requests are answered and a blocking command ends."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = trusting.wrap_bio(incoming, outgoing, server_hostname="localhost")
    with socket.create_connection(("127.0.0.1", tls_node.tls_port), 20) as sock:

        def exchange(step: Callable[[], object]) -> None:
            while True:
                try:
                    step()
                    return
                except ssl.SSLWantReadError:
                    if outgoing.pending:
                        sock.sendall(outgoing.read())
                    incoming.write(sock.recv(1 << 16))

        exchange(tls.do_handshake)
        sock.sendall(outgoing.read())
        tls.write(b"PING\r\nPING\r\nBLPOP other-jobs 0\r\nSET after 1\r\n")
        with pytest.raises(ssl.SSLWantReadError):
            tls.unwrap()
        replies = b""

        def read() -> None:
            nonlocal replies
            while True:
                replies += tls.read(100)

        with pytest.raises(ssl.SSLZeroReturnError):
            exchange(read)
        assert replies == b"+PONG\r\n+PONG\r\n"
        assert sock.recv(1) == b""
    plain = tls_node.client()
    assert plain("RPUSH", "other-jobs", "one") == 1
    assert plain("EXISTS", "after") == 0


def test_asyncio_clients_close_without_waiting(tls_node: TLSNode, certificates: Path) -> None:
    """asyncio waits for the server's close_notify; redis-py reports an error if none comes."""

    async def visit() -> bool:
        client = redis.asyncio.Redis(
            port=tls_node.tls_port,
            ssl=True,
            ssl_ca_certs=str(certificates / "ca.pem"),
            ssl_check_hostname=False,
        )
        answer = await client.ping()
        await client.aclose()
        return bool(answer)

    assert asyncio.run(visit())


def test_server_sends_close_notify_before_closing_tcp(
    certificates: Path, trusting: ssl.SSLContext
) -> None:
    """The server ends TLS with close_notify; otherwise the client would suspect truncated data."""
    node = TLSNode(certificates, "--tls-auth-clients", "no")
    try:
        leaving, killed, left = (node.tls_client(trusting) for _ in range(3))
        assert leaving("QUIT") == b"OK"
        assert leaving.socket.recv(1) == b""
        number = killed("CLIENT", "ID")
        assert left("CLIENT", "KILL", "ID", number) == 1
        assert killed.socket.recv(1) == b""
        terminate(node.process)
        assert left.socket.recv(1) == b""
    finally:
        node.close()


def test_refused_tls_client_receives_no_plaintext(
    tls_node: TLSNode, trusting: ssl.SSLContext
) -> None:
    plain = tls_node.client()
    plain("CONFIG", "SET", "maxclients", 1)
    try:
        # Which error reports a closed connection depends on the versions of Python and OpenSSL.
        # Plaintext would raise a plain SSLError (wrong version number), which is none of these.
        with pytest.raises((ssl.SSLEOFError, ssl.SSLZeroReturnError, ConnectionResetError)):
            tls_node.tls_client(trusting)
    finally:
        plain("CONFIG", "SET", "maxclients", 100)


# Versions and suites


def _negotiated(node: TLSNode, ciphers: str, version: ssl.TLSVersion) -> str:
    """Return the negotiated cipher suite, or an empty string if the handshake fails."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_ciphers(ciphers)
    context.minimum_version = context.maximum_version = version
    try:
        with context.wrap_socket(WireClient(node.tls_port).socket) as tls:
            return (tls.cipher() or ("",))[0]
    except ssl.SSLError, ConnectionError:
        return ""


def test_cipher_suites_are_those_of_openssl(tls_node: TLSNode) -> None:
    offered = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    offered.set_ciphers("DEFAULT:!aECDSA:!PSK:!SRP:!SSLv3:!TLSv1")
    names = [each["name"] for each in offered.get_ciphers() if each["protocol"] == "TLSv1.2"]
    assert "AES128-SHA256" in names
    for name in [*names, "AES128-SHA", "ECDHE-RSA-AES256-SHA"]:
        assert _negotiated(tls_node, name, ssl.TLSVersion.TLSv1_2) == name


def _skip_without(ciphers: str) -> None:
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).set_ciphers(ciphers)
    except ssl.SSLError:
        pytest.skip(f"this OpenSSL does not have {ciphers}")


def test_anonymous_suites_are_refused(tls_node: TLSNode) -> None:
    _skip_without("aNULL:@SECLEVEL=0")
    assert not _negotiated(tls_node, "aNULL:@SECLEVEL=0", ssl.TLSVersion.TLSv1_2)


def test_dhe_works_without_a_parameter_file(tls_node: TLSNode) -> None:
    name = "DHE-RSA-AES128-GCM-SHA256"
    _skip_without(name)
    assert _negotiated(tls_node, name, ssl.TLSVersion.TLSv1_2) == name


def test_client_cipher_order_wins_unless_the_server_order_is_preferred(tls_node: TLSNode) -> None:
    wish = "AES128-SHA256:ECDHE-RSA-AES256-GCM-SHA384"
    plain = tls_node.client()
    for setting, chosen in (("yes", "ECDHE-RSA-AES256-GCM-SHA384"), ("no", "AES128-SHA256")):
        assert plain("CONFIG", "SET", "tls-prefer-server-ciphers", setting) == b"OK"
        assert _negotiated(tls_node, wish, ssl.TLSVersion.TLSv1_2) == chosen


def test_only_configured_protocol_versions_are_accepted(tls_node: TLSNode) -> None:
    plain = tls_node.client()
    for versions, served in (
        ("TLSv1.1 TLSv1.3", [False, True]),
        ("TLSv1.2", [True, False]),
        ("", [True, True]),
    ):
        assert plain("CONFIG", "SET", "tls-protocols", versions) == b"OK"
        wanted = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)
        assert [bool(_negotiated(tls_node, "DEFAULT", each)) for each in wanted] == served


@pytest.mark.slow
def test_a_certificate_names_the_user(authority: trustme.CA, certificates: Path) -> None:
    def user_of(name: str | None, *identities: str) -> bytes:
        context = ssl.create_default_context()
        authority.configure_trust(context)
        authority.issue_cert("client", *identities, common_name=name).configure_cert(context)
        with contextlib.closing(node.tls_client(context)) as client:
            return bytes(client("ACL", "WHOAMI"))

    node = TLSNode(certificates)
    with contextlib.closing(node), contextlib.closing(node.client()) as admin:
        admin("ACL", "SETUSER", "alice", "on", ">secret", "+@all")
        admin("ACL", "SETUSER", "disabled", "off", "+@all")
        assert user_of("alice") == b"default"
        admin("CONFIG", "SET", "tls-auth-clients-user", "cn", "requirepass", "secret")
        assert user_of("alice") == b"alice"
        for name in ("disabled", "nobody", None):
            assert user_of(name).startswith(b"NOAUTH")
        assert [(entry[3], entry[9]) for entry in admin("ACL", "LOG")] == [
            (b"tls-cert", b"nobody"),
            (b"tls-cert", b"disabled"),
        ]
        assert b"acl_access_denied_tls_cert:2" in admin("INFO", "stats")


def test_user_names_in_a_certificate() -> None:
    certificate = {
        "subject": ((("organizationName", "o"),), (("commonName", "a"),), (("commonName", "b"),)),
        "subjectAltName": (("DNS", "c"), ("URI", "spiffe://d"), ("URI", "spiffe://e")),
    }
    assert user_names(certificate, "CN") == [b"a"]
    assert user_names(certificate, "URI") == [b"spiffe://d", b"spiffe://e"]


@pytest.mark.slow
def test_certificates_are_reloaded_periodically(
    authority: trustme.CA, certificates: Path, trusting: ssl.SSLContext, tmp_path: Path
) -> None:
    def names() -> list[bytes]:
        with contextlib.closing(node.tls_client(trusting)) as client:
            assert isinstance(client.socket, ssl.SSLSocket)
            return user_names(client.socket.getpeercert() or {}, "CN")

    shutil.copytree(certificates, tmp_path, dirs_exist_ok=True)
    node = TLSNode(tmp_path, "--tls-auth-clients", "no", "--tls-auto-reload-interval", "1")
    with contextlib.closing(node):
        renewed = authority.issue_cert("localhost", common_name="renewed")
        renewed.private_key_pem.write_to_path(tmp_path / "key.pem")
        node.wait_for("previous certificates stay in use")
        assert names() == []
        renewed.cert_chain_pems[0].write_to_path(tmp_path / "cert.pem")
        wait_until(lambda: names() == [b"renewed"])
