"""What protects a lane: mutual TLS 1.3 with the node's certificate, or a checksum where operators chose no TLS."""

from __future__ import annotations

import os
import ssl
from functools import lru_cache

from dwd.base.checksum import crc32c
from dwd.base.errors import Unavailable
from dwd.rpc.exchange.carrier import Opened
from dwd.runtime.files import Buffer
from dwd.security.credentials import Credential

_CRC_BYTES = 4


@lru_cache(maxsize=2)
def tls_context(credential: Credential, *, server: bool) -> ssl.SSLContext:
    """Return a context that shows the credential and trusts only its authority. Raises OSError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_mode = ssl.CERT_REQUIRED
    if server:
        context.num_tickets = 0  # no session is resumed: every connection shows its certificate
    context.load_verify_locations(cadata=credential.authority.decode())
    # The ssl module reads keys from files only. This one is in memory and has no name.
    with os.fdopen(os.memfd_create("dwd-credential"), "wb", buffering=0) as file:
        file.write(credential.key + credential.certificate)
        context.load_cert_chain(f"/proc/self/fd/{file.fileno()}")
    return context


class Checksummed:
    """A carrier whose messages end in their CRC32C. TCP's own checksum lets too many errors pass."""

    def __init__(self, inner: Opened[Buffer]) -> None:
        self._inner = inner

    async def read(self) -> Buffer | None:
        framed = await self._inner.read()
        if framed is None:
            return None
        message = memoryview(framed)[:-_CRC_BYTES]
        if crc32c(message).to_bytes(_CRC_BYTES) != framed[-_CRC_BYTES:]:
            raise Unavailable("bulk.checksum", "a message was damaged on its way", hint="check the network")
        return message

    async def write(self, message: Buffer) -> None:
        await self._inner.write(b"".join((message, crc32c(message).to_bytes(_CRC_BYTES))))

    async def finish(self) -> None:
        await self._inner.finish()

    def cut(self) -> None:
        self._inner.cut()
