"""Detects which cryptographic implementations this process uses, and whether OpenSSL's FIPS provider is active.

dwd does not load the provider. OpenSSL's configuration must load it before Python fetches its first algorithm, because
Python caches the algorithms that it has fetched. No program can tell whether a provider is FIPS-certified.

Source: OpenSSL, fips_module(7) and OSSL_PROVIDER(3).
"""

import _hashlib
import ctypes
import hashlib
import hmac
import ssl
from collections.abc import Callable
from ctypes import c_char_p, c_int, c_size_t, c_uint, c_void_p
from typing import Any

from cryptography.exceptions import InternalError, InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from dwd.base.errors import SafetyRefused
from dwd.base.frozen import frozen

PROVIDER = b"fips"
HOW_TO = "see `dwctl help run-in-fips-mode`, or set crypto.fips = false"
_FETCHED = (("MD", b"SHA2-256"), ("MAC", b"HMAC"), ("CIPHER", b"AES-256-GCM"), ("RAND", b"CTR-DRBG"))
_UTF8_POINTER = 6
_SHA_256_OF_ABC = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
_HMAC_OF_JEFE = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
_AES_GCM_OF_ZEROS = "cea7403d4d606b6e074ec5d3baf39d18d0d1c8a799996bf0265b98b5d48ab919"


@frozen
class Provider:
    """The FIPS provider of Python's OpenSSL. `passed_by` lists the algorithms that bypass it."""

    name: str
    version: str
    passed_by: tuple[str, ...]


class _Parameter(ctypes.Structure):
    """OpenSSL's `OSSL_PARAM` structure."""

    _fields_ = (("key", c_char_p), ("kind", c_uint), ("data", c_void_p), ("size", c_size_t), ("returned", c_size_t))


class OpenSsl:
    """The library that Python's `ssl`, `hashlib` and `hmac` use."""

    def __init__(self) -> None:
        # Symbols are also looked for in what a library links, so this is the very libcrypto that Python has.
        self._library = ctypes.CDLL(getattr(_hashlib, "__file__", None))

    def provider(self) -> Provider | None:
        """Returns the FIPS provider's details, or None if it is not active."""
        if not hasattr(self._library, "OSSL_PROVIDER_available"):  # before OpenSSL 3, or hidden inside Python
            return None
        if not self._call("OSSL_PROVIDER_available", c_int, None, PROVIDER):
            return None
        handle = c_void_p(self._call("OSSL_PROVIDER_try_load", c_void_p, None, PROVIDER, 1))
        name, version = c_char_p(), c_char_p()
        parameters = (_Parameter * 3)(
            _Parameter(b"name", _UTF8_POINTER, ctypes.addressof(name)),
            _Parameter(b"version", _UTF8_POINTER, ctypes.addressof(version)),
        )
        self._call("OSSL_PROVIDER_get_params", c_int, handle, parameters)
        provider = Provider(
            name=(name.value or PROVIDER).decode(),
            version=(version.value or b"").decode(),
            passed_by=tuple(
                algorithm.decode() for kind, algorithm in _FETCHED if self._find_provider(kind, algorithm) != PROVIDER
            ),
        )
        self._call("OSSL_PROVIDER_unload", c_int, handle)
        return provider

    def self_test(self) -> bool:
        """Runs the provider's integrity and known-answer tests. The provider is unavailable meanwhile."""
        handle = c_void_p(self._call("OSSL_PROVIDER_try_load", c_void_p, None, PROVIDER, 1))
        passed = bool(self._call("OSSL_PROVIDER_self_test", c_int, handle))
        self._call("OSSL_PROVIDER_unload", c_int, handle)
        return passed

    def _find_provider(self, kind: str, algorithm: bytes) -> bytes:
        fetched = c_void_p(self._call(f"EVP_{kind}_fetch", c_void_p, None, algorithm, None))
        if fetched.value is None:
            self._call("ERR_clear_error", None)
            return b""
        provider = c_void_p(self._call(f"EVP_{kind}_get0_provider", c_void_p, fetched))
        name: bytes = self._call("OSSL_PROVIDER_get0_name", c_char_p, provider)
        self._call(f"EVP_{kind}_free", None, fetched)
        return name

    def _call(self, name: str, result: Any, *arguments: object) -> Any:
        function = self._library[name]
        function.restype = result
        return function(*arguments)


def run_known_answer_tests() -> list[str]:
    """Runs a self-test of each algorithm as dwd calls it, and returns the names of those that fail."""
    # The answers are those of FIPS 180-4 ("abc"), RFC 4231 (case 2) and the GCM specification (case 14).
    tests: dict[str, Callable[[], bool]] = {
        "SHA-256": lambda: hashlib.sha256(b"abc").hexdigest() == _SHA_256_OF_ABC,
        "HMAC": lambda: hmac.digest(b"Jefe", b"what do ya want for nothing?", "sha256").hex() == _HMAC_OF_JEFE,
        "AES-GCM": lambda: AESGCM(bytes(32)).encrypt(bytes(12), bytes(16), None).hex() == _AES_GCM_OF_ZEROS,
        "Ed25519": _test_ed25519,
        "X25519": _test_x25519,
    }
    return [name for name, test in tests.items() if not _run_test(test)]


def require_fips(library: OpenSsl) -> Provider:
    """Runs the self-tests of FIPS mode. Call it before other threads use OpenSSL. Raises SafetyRefused."""
    provider = library.provider()
    if provider is None:
        raise _fips_error("no_provider", f"{ssl.OPENSSL_VERSION} has no active FIPS provider")
    if provider.passed_by:
        raise _fips_error("bypassed", f"a non-FIPS provider implements {', '.join(provider.passed_by)}")
    if not library.self_test():
        raise _fips_error("self_test", f"the self-test of {provider.name} {provider.version} failed")
    if failed := run_known_answer_tests():
        raise _fips_error("known_answers", f"{', '.join(failed)} cannot be used with this OpenSSL configuration")
    return provider


def _fips_error(code: str, why: str) -> SafetyRefused:
    return SafetyRefused(f"fips.{code}", f"FIPS mode is enabled, but {why}", hint=HOW_TO)


def _run_test(test: Callable[[], bool]) -> bool:
    try:
        return test()
    except InternalError, InvalidSignature, UnsupportedAlgorithm, ValueError:
        return False


def _test_ed25519() -> bool:
    key = Ed25519PrivateKey.generate()
    key.public_key().verify(key.sign(b"self-test"), b"self-test")
    return True


def _test_x25519() -> bool:
    alice, bob = X25519PrivateKey.generate(), X25519PrivateKey.generate()
    return alice.exchange(bob.public_key()) == bob.exchange(alice.public_key())
