"""Makes every TLS context of the daemon, as `dwd.base.crypto_policy` says. gRPC has a TLS library of its own."""

from __future__ import annotations

import ssl
from functools import lru_cache

from dwd.base.crypto_policy import TLS_SUITES, TLS_VERSION_MIN

CONTEXTS_KEPT_MAX = 16


def server_context() -> ssl.SSLContext:
    """Returns a new context, which has no certificate yet."""
    return _restricted(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))


@lru_cache(maxsize=CONTEXTS_KEPT_MAX)
def client_context(authority: bytes = b"", *, system_too: bool = False) -> ssl.SSLContext:
    """Returns a shared context that believes `authority` (PEM); without one, the system's authorities.

    Reading the system's takes tens of milliseconds the first time. Raises ssl.SSLError, ValueError.
    """
    context = _restricted(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    if authority:
        context.load_verify_locations(cadata=authority.decode("ascii", "ignore"))
    if system_too or not authority:
        context.load_default_certs()
    return context


def _restricted(context: ssl.SSLContext) -> ssl.SSLContext:
    context.minimum_version = ssl.TLSVersion[f"TLSv{TLS_VERSION_MIN.replace('.', '_')}"]
    context.set_ciphers(TLS_SUITES)
    return context
