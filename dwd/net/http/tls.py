"""Creates the daemon's TLS contexts according to `dwd.base.crypto_policy`. gRPC uses its own TLS library instead."""

import _ssl
import ctypes
import os
import ssl
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import lru_cache

from dwd.base.crypto_policy import TLS_SUITES, TLS_VERSION_MIN
from dwd.base.errors import InvalidArgument
from dwd.net.http.egress_config import get_egress_config
from dwd.runtime import portable

CONTEXTS_KEPT_MAX = 16
_AES_128, _AES_256, _CHACHA = "TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"


def new_server_context() -> ssl.SSLContext:
    """Returns a new context, which has no certificate yet."""
    context = _apply_crypto_policy(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))
    prefer_aes_128(context)
    return context


@lru_cache(maxsize=CONTEXTS_KEPT_MAX)
def client_context(authority: bytes = b"", *, system_too: bool = False) -> ssl.SSLContext:
    """Returns a cached result of `new_client_context`. It is shared, so callers must not change it."""
    return new_client_context(authority, system_too=system_too)


def new_client_context(authority: bytes = b"", *, system_too: bool = False) -> ssl.SSLContext:
    """Returns a context that trusts the CAs in `authority` (PEM), or the system's CAs if it is empty.

    The system's CAs include `[egress] ca_file`. Loading them takes tens of milliseconds.
    Raises ssl.SSLError, ValueError.
    """
    context = _apply_crypto_policy(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    if system_too or not authority:
        context.load_default_certs()
        authority = b"\n".join(filter(None, (authority, get_egress_config().authority)))
    if authority:
        context.load_verify_locations(cadata=authority.decode("ascii", "ignore"))
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # it may be an issuing CA, without its root
    return context


def new_unverified_context() -> ssl.SSLContext:
    """Returns a context that accepts any certificate. It is for examining this node's listeners, without secrets."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # nosemgrep: tls-off - it reaches nobody else
    return context


def load_chain_and_key(context: ssl.SSLContext, chain: bytes, key: bytes) -> None:
    """Gives the context a certificate chain and its key, both in PEM. Raises ssl.SSLError, OSError."""
    with _open_memory_file(chain) as chain_path, _open_memory_file(key) as key_path:
        context.load_cert_chain(chain_path, key_path, password=_reject_password_prompt)


def accepts_cipher_suites(server: ssl.SSLContext, suites: str) -> bool:
    """Returns whether the server accepts a TLS 1.2 client that offers these suites, using an in-memory handshake."""
    offering = new_unverified_context()
    offering.maximum_version = ssl.TLSVersion.TLSv1_2
    offering.set_ciphers(suites)
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client, served = offering.wrap_bio(to_client, to_server), server.wrap_bio(to_server, to_client, server_side=True)
    try:
        for end in (client, served, client):
            with suppress(ssl.SSLWantReadError):
                end.do_handshake()
        served.do_handshake()
    except ssl.SSLError:
        return False
    return True


def _apply_crypto_policy(context: ssl.SSLContext) -> ssl.SSLContext:
    context.minimum_version = ssl.TLSVersion[f"TLSv{TLS_VERSION_MIN.replace('.', '_')}"]
    context.set_ciphers(TLS_SUITES)
    return context


def prefer_aes_128(context: ssl.SSLContext) -> None:
    """Puts AES-128-GCM first among the TLS 1.3 suites. Does nothing if Python's OpenSSL is not a shared library.

    That suite is faster than AES-256-GCM, and as strong as the key exchange.

    Invariant: the cipher suites are reordered only if they are OpenSSL's built-in default. Suites that the system's
    configuration chose stay as they are.

    Hazard: Python's `ssl` module cannot set TLS 1.3 suites, so this function calls OpenSSL through ctypes. Like the
    library aiofastnet, it assumes that the `SSL_CTX` pointer is the first field of an `ssl.SSLContext`.
    """
    suites = [suite["name"] for suite in context.get_ciphers() if suite["protocol"] == "TLSv1.3"]
    if suites != [_AES_256, _CHACHA, _AES_128]:
        return
    with suppress(AttributeError, OSError):
        set_suites = ctypes.CDLL(_ssl.__file__).SSL_CTX_set_ciphersuites
        native_context = ctypes.c_void_p.from_address(id(context) + object.__basicsize__)
        set_suites(native_context, f"{_AES_128}:{_AES_256}:{_CHACHA}".encode())


@contextmanager
def _open_memory_file(content: bytes) -> Iterator[str]:
    """Yields the path of an in-memory file with this content. OpenSSL needs a path, and nothing reaches a disk."""
    with os.fdopen(portable.create_memory_file("dwd-tls"), "wb") as memory:
        memory.write(content)
        memory.flush()
        yield f"/proc/self/fd/{memory.fileno()}"


def _reject_password_prompt() -> str:
    raise ssl.SSLError(ssl.SSL_ERROR_SSL, "the key is encrypted, and dwd cannot prompt for a password")


def require_certificates(authority: str, code: str) -> None:
    """Raises InvalidArgument with `code` if `authority` is neither empty nor CA certificates in PEM."""
    try:
        _ = authority and new_client_context(authority.encode())
    except ssl.SSLError, ValueError:
        raise InvalidArgument(code, "the CA file has no certificate", hint="pass it in PEM") from None
