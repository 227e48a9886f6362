"""Makes a TLS 1.3 server prefer AES-128-GCM, which is faster than AES-256-GCM and as strong as the key exchange.

Invariant: the cipher suites are reordered only if they are OpenSSL's built-in default. Suites that the system's
configuration chose stay as they are.
Hazard: Python's `ssl` module cannot set TLS 1.3 suites, so this module calls OpenSSL through ctypes. Like the library
aiofastnet, it assumes that the `SSL_CTX` pointer is the first field of an `ssl.SSLContext`.
"""

from __future__ import annotations

import _ssl
import ctypes
import ssl
from contextlib import suppress

_AES_128, _AES_256, _CHACHA = "TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"


def prefer_aes_128(context: ssl.SSLContext) -> None:
    """Puts AES-128-GCM first among the TLS 1.3 suites. Does nothing if Python's OpenSSL is not a shared library."""
    suites = [suite["name"] for suite in context.get_ciphers() if suite["protocol"] == "TLSv1.3"]
    if suites != [_AES_256, _CHACHA, _AES_128]:
        return
    with suppress(AttributeError, OSError):
        set_suites = ctypes.CDLL(_ssl.__file__).SSL_CTX_set_ciphersuites
        native_context = ctypes.c_void_p.from_address(id(context) + object.__basicsize__)
        set_suites(native_context, f"{_AES_128}:{_AES_256}:{_CHACHA}".encode())
