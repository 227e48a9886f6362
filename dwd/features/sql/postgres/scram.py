"""Implements SCRAM-SHA-256, with and without channel binding. The password is the secret of an access key.

Invariants:
* The challenge does not reveal whether an access key exists.
* Every failed attempt costs one key derivation, so the response time does not reveal whether the key exists either.
* Each exchange has a new nonce, so a recorded proof cannot be replayed.

Source: RFC 5802, RFC 7677; RFC 5929 for tls-server-end-point.
"""

import asyncio
import hashlib
import re
import secrets
from contextlib import suppress
from functools import lru_cache
from typing import Any

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from scramp import ScramException, ScramMechanism

from dwd.features.sql.postgres.core.frontend import protocol_error
from dwd.runtime.threads import start_thread_pool

PLAIN, BOUND = "SCRAM-SHA-256", "SCRAM-SHA-256-PLUS"
ITERATIONS = 4_096
"""The number of key derivation iterations, which is the lowest that RFC 7677 allows.

A secret has 238 random bits, so more iterations would add no protection.
"""
KEPT_MAX = 1_024
DERIVATIONS_MAX = 1
"""The number of threads that derive keys."""
_NAME = re.compile(",n=[^,]*")

Keys = tuple[bytes, bytes]
"""The two keys that a SCRAM server derives from a secret: StoredKey and ServerKey."""


class Exchange:
    """One client's SCRAM exchange. `binding` is empty without channel binding. Raises InvalidArgument."""

    def __init__(self, access_key: str, mechanism: str, first: str, binding: bytes) -> None:
        if mechanism not in mechanisms(binding):
            raise protocol_error("the client chose a mechanism that was not offered")
        # A salt must be unique, but need not be secret. This one is the same on every node, and needs no lookup.
        self.salt = hashlib.sha256(b"dwd scram salt\0" + access_key.encode()).digest()[:16]
        self._mechanism, self._first, self._binding = mechanism, first, binding
        self._nonce = secrets.token_urlsafe(24)
        try:
            self.challenge: str = self._build_server((b"", b"")).get_server_first()
        except ScramException, ValueError:
            raise protocol_error("invalid first SCRAM message, or channel binding mismatch") from None

    def signature(self, final: str, keys: Keys) -> str | None:
        """Verifies the client's proof against `keys`.

        Returns the server's final message, or None if the proof is wrong.
        """
        server = self._build_server(keys)
        server.get_server_first()
        with suppress(ScramException, ValueError):
            server.set_client_final(final)
            return str(server.get_server_final())
        return None

    def _build_server(self, keys: Keys) -> Any:
        server = ScramMechanism(self._mechanism).make_server(
            lambda _user: (self.salt, *keys, ITERATIONS),
            channel_binding=("tls-server-end-point", self._binding) if self._binding else None,
            s_nonce=self._nonce,
        )
        # The user name is unused. scramp rejects libpq's empty name, and is slow to prepare a long name.
        # The proof still covers what the client has sent.
        server.set_client_first(_NAME.sub(",n=*", self._first))
        server.client_first_bare = self._first.split(",", 2)[2]
        return server


class Verifier:
    """Verifies SCRAM proofs. Keys are derived in a thread, and cached after a successful sign-in."""

    def __init__(self) -> None:
        self._kept: dict[tuple[bytes, str], Keys] = {}
        self._deriving = start_thread_pool(DERIVATIONS_MAX, "dwd-scram")
        """The threads that derive keys. They have their own pool, because a derivation continues after a disconnect."""

    async def verify_proof(self, exchange: Exchange, final: str, secret: str | None) -> str | None:
        """Returns the server's last message, or None for a wrong proof. `secret` is None for an unknown key."""
        name = exchange.salt, secret or secrets.token_urlsafe()
        if signature := exchange.signature(final, self._kept.get(name) or (b"", b"")):
            return signature
        _, stored, server, _ = await asyncio.get_running_loop().run_in_executor(
            self._deriving, ScramMechanism(PLAIN).make_auth_info, name[1], ITERATIONS, name[0]
        )
        if signature := exchange.signature(final, (stored, server)):
            if len(self._kept) >= KEPT_MAX:
                self._kept.clear()
            self._kept[name] = stored, server
        return signature


def mechanisms(binding: bytes) -> tuple[str, ...]:
    return (BOUND, PLAIN) if binding else (PLAIN,)


@lru_cache(maxsize=1)
def channel_binding_of(chain: bytes) -> bytes:
    """Returns the hash of the server's certificate, for channel binding.

    Returns empty bytes if the certificate's signature does not use a hash at least as long as SHA-256.
    """
    with suppress(ValueError, UnsupportedAlgorithm):
        certificate = x509.load_pem_x509_certificate(chain)
        algorithm = certificate.signature_hash_algorithm
        if algorithm is not None and algorithm.digest_size >= hashlib.sha256().digest_size:
            return certificate.fingerprint(algorithm)
    return b""
