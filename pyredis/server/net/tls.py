"""Builds server and client ``ssl.SSLContext`` objects from the ``tls-*`` settings and files.

As in Redis, no connection reads a file. So an operator can replace the files on all nodes first,
and then have them loaded.
"""

import contextlib
import socket
import ssl
import warnings
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.config.table import ClientAuthentication

_VERSIONS = {
    "tlsv1": (ssl.TLSVersion.TLSv1, ssl.OP_NO_TLSv1),
    "tlsv1.1": (ssl.TLSVersion.TLSv1_1, ssl.OP_NO_TLSv1_1),
    "tlsv1.2": (ssl.TLSVersion.TLSv1_2, ssl.OP_NO_TLSv1_2),
    "tlsv1.3": (ssl.TLSVersion.TLSv1_3, ssl.OP_NO_TLSv1_3),
}
"""The values of ``tls-protocols``, each with its version and the option that disables it."""

_DH_GROUP = str(Path(__file__).with_name("ffdhe2048.pem"))
"""The group of RFC 7919 for DHE suites. Python cannot ask OpenSSL to choose one."""


class TLSError(Exception):
    """The TLS settings are invalid. The message gives the reason."""


_CA_MISSING = (
    "Certificates of peers cannot be verified without a CA. Set tls-ca-cert-file or "
    "tls-ca-cert-dir, or turn off tls-auth-clients, tls-replication and tls-cluster."
)


class Contexts:
    """The TLS contexts of a server process, with the files as they were at the last ``load``."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self.for_clients: ssl.SSLContext | None = None
        self.for_bus: ssl.SSLContext | None = None  # for incoming links of the cluster bus
        self.outgoing: ssl.SSLContext | None = None

    def load(self) -> None:
        """Read the files that the settings need. Raises TLSError, and then changes nothing."""
        config = self._config
        for_clients = server_context(config) if config.tls_port else None
        has_bus = config.tls_cluster and config.cluster_enabled
        for_bus = server_context(config, for_nodes=True) if has_bus else None
        # With both settings off, the old context stays, because a link that was asked for while one
        # of them was on may be about to open.
        if config.tls_replication or config.tls_cluster:
            self.outgoing = _client_context(config)
        self.for_clients = for_clients
        self.for_bus = for_bus

    def apply_port_settings(self) -> None:
        """Apply ``tls-port`` and ``tls-auth-clients``, keeping loaded files. Raises TLSError."""
        config = self._config
        if self.for_clients is not None:
            self.for_clients.verify_mode = _verify_mode(config, config.tls_auth_clients)
        elif config.tls_port:
            self.for_clients = server_context(config)

    def wrap_client(self, connection: socket.socket) -> ssl.SSLSocket:
        """Perform a blocking handshake with another node. Raises OSError."""
        if self.outgoing is None:  # Another thread can see a setting before its files are loaded.
            raise OSError("TLS is not configured")
        return self.outgoing.wrap_socket(connection)


def server_context(config: Config, *, for_nodes: bool = False) -> ssl.SSLContext:
    """Return the TLS context for incoming connections. Raises TLSError for invalid settings.

    ``for_nodes`` selects the cluster bus. The bus has no passwords, so it always requires a client
    certificate, regardless of ``tls-auth-clients``.
    """
    if not config.tls_cert_file:
        raise TLSError("No tls-cert-file configured!")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.verify_mode = _verify_mode(config, "yes" if for_nodes else config.tls_auth_clients)
    with _as_tls_error(config):
        context.load_cert_chain(
            config.tls_cert_file, config.tls_key_file or None, config.tls_key_file_pass or None
        )
        if _has_authority(config):
            context.load_verify_locations(
                config.tls_ca_cert_file or None, config.tls_ca_cert_dir or None
            )
        if not config.tls_prefer_server_ciphers:
            context.options &= ~ssl.OP_CIPHER_SERVER_PREFERENCE
        if not config.tls_session_caching:
            context.options |= ssl.OP_NO_TICKET
        context.load_dh_params(config.tls_dh_params_file or _DH_GROUP)
        _restrict(context, config)
    return context


def _has_authority(config: Config) -> bool:
    return bool(config.tls_ca_cert_file or config.tls_ca_cert_dir)


def _verify_mode(config: Config, auth_clients: ClientAuthentication) -> ssl.VerifyMode:
    """Return the mode for a value of ``tls-auth-clients``. Raises TLSError if it lacks a CA."""
    if auth_clients == "no":
        return ssl.CERT_NONE
    if not _has_authority(config):
        raise TLSError(_CA_MISSING)
    return ssl.CERT_REQUIRED if auth_clients == "yes" else ssl.CERT_OPTIONAL


def _client_context(config: Config) -> ssl.SSLContext:
    """Return the TLS context for links to other nodes. Raises TLSError for invalid settings.

    The peer's certificate must be signed by the configured CA. Its host name is not verified,
    because nodes are reached at whatever address they currently have. This node presents its client
    certificate if one is configured, otherwise its server certificate.
    """
    if not _has_authority(config):
        raise TLSError(_CA_MISSING)
    certificate, key, password = (
        (config.tls_client_cert_file, config.tls_client_key_file, config.tls_client_key_file_pass)
        if config.tls_client_cert_file
        else (config.tls_cert_file, config.tls_key_file, config.tls_key_file_pass)
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    with _as_tls_error(config):
        context.load_verify_locations(
            config.tls_ca_cert_file or None, config.tls_ca_cert_dir or None
        )
        if certificate:
            context.load_cert_chain(certificate, key or None, password or None)
        _restrict(context, config)
    return context


def user_names(certificate: Mapping[str, Any], field: str) -> list[bytes]:
    """Return the user names that a certificate has in the field of ``tls-auth-clients-user``."""
    if field == "CN":
        pairs = [pair for part in certificate.get("subject", ()) for pair in part]
        names = [value for name, value in pairs if name == "commonName"][:1]
    else:
        names = [value for kind, value in certificate.get("subjectAltName", ()) if kind == field]
    return [name.encode() for name in names]


def _restrict(context: ssl.SSLContext, config: Config) -> None:
    """Limit a context to the configured protocols, ciphers and groups for key exchange."""
    wanted = config.tls_protocols.lower().split() or ["tlsv1.2", "tlsv1.3"]
    if any(word not in _VERSIONS for word in wanted):
        raise TLSError(f"Invalid tls-protocols specified: {config.tls_protocols}")
    versions = [_VERSIONS[word][0] for word in wanted]
    context.minimum_version = min(versions)
    context.maximum_version = max(versions)
    with warnings.catch_warnings():
        # A range of TLS versions cannot have gaps, so those need the deprecated options.
        warnings.simplefilter("ignore", DeprecationWarning)
        for word, (_, left_out) in _VERSIONS.items():
            if word not in wanted:
                context.options |= left_out
    # "DEFAULT" selects OpenSSL's default ciphers instead of Python's.
    context.set_ciphers(config.tls_ciphers or "DEFAULT")
    if config.tls_ciphersuites:
        set_ciphersuites = getattr(context, "set_ciphersuites", None)  # since Python 3.15
        if set_ciphersuites is None:
            raise TLSError("tls-ciphersuites cannot be set with this version of Python")
        set_ciphersuites(config.tls_ciphersuites)
    if config.tls_groups:
        set_groups = getattr(context, "set_groups", None)  # since Python 3.15
        if set_groups is None:
            raise TLSError("tls-groups cannot be set with this version of Python")
        set_groups(config.tls_groups)


@contextlib.contextmanager
def _as_tls_error(config: Config) -> Iterator[None]:
    """Convert OpenSSL and file errors to a TLSError, naming the missing file if there is one."""
    try:
        yield
    except (OSError, ssl.SSLError, ValueError) as error:
        names = [
            config.tls_cert_file,
            config.tls_key_file,
            config.tls_client_cert_file,
            config.tls_client_key_file,
            config.tls_ca_cert_file,
        ]
        lost = next((name for name in names if name and not Path(name).exists()), "")
        raise TLSError(f"Failed to configure TLS: {lost or error}") from error
