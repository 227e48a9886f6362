"""Streams a download, verifies it against the server's digest, and resumes it after a broken connection."""

import asyncio
import hashlib
from collections.abc import AsyncGenerator, Awaitable, Callable

import aiohttp

from dwd.base.errors import Corrupt, DwError
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.core.retry_policy import should_retry
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.s3client.request_timer import PROGRESS_BYTES
from dwd.objects.s3client.server import translate_connection_error
from dwd.objects.s3protocol.checksums import Hasher, encode_digest, new_hasher
from dwd.objects.values import Checksum
from dwd.runtime.files import Buffer
from dwd.runtime.silence import record_progress

Reopen = Callable[[ByteRange], Awaitable[aiohttp.ClientResponse]]
"""Requests the remaining range of the object, with the same ETag."""


class HttpReader:
    """A `RemoteReader` that streams one object over HTTP. `chunks` may be called only once."""

    def __init__(
        self,
        info: RemoteObject,
        wanted: ByteRange,
        response: aiohttp.ClientResponse,
        *,
        reopen: Reopen,
        pause: Callable[[int], Awaitable[None]],
        phase_seconds: float,
    ) -> None:
        self._phase_seconds = self._seconds_left = phase_seconds
        self.info = info
        self._wanted = wanted
        self._response = response
        self._reopen = reopen
        self._pause = pause
        self._hasher, self._digest = _choose_verifier(info, wanted)

    @property
    def verifies(self) -> bool:
        """Whether the server supplied a digest that covers the requested range."""
        return self._hasher is not None

    @property
    def length(self) -> int:
        return self._wanted.end - self._wanted.start

    def checksum(self) -> Checksum | None:
        return self.info.checksum if self._wanted == ByteRange(start=0, end=self.info.size) else None

    async def close(self) -> None:
        """Releases the connection if `chunks` will not be consumed."""
        self._response.close()

    async def chunks(self) -> AsyncGenerator[Buffer]:
        offset = checkpoint = self._wanted.start
        failures = 0
        try:
            while offset < self._wanted.end:
                try:
                    while piece := await self._read_chunk():
                        offset += len(piece)
                        if offset > self._wanted.end:
                            raise Corrupt("remote.too_long", f"received more data than the size of {self.info.key!r}")
                        if offset - checkpoint >= PROGRESS_BYTES:
                            checkpoint, failures, self._seconds_left = offset, 0, self._phase_seconds
                            record_progress()
                        if self._hasher is not None:
                            self._hasher.update(piece)
                        yield piece
                    failure: DwError = Corrupt("remote.cut_off", f"the download of {self.info.key!r} ended early")
                except (aiohttp.ClientError, TimeoutError, OSError) as error:
                    failure = translate_connection_error(error)
                if offset < self._wanted.end:
                    failures = await self._resume(offset, failures, failure)
            self._verify()
        finally:
            self._response.close()

    async def _read_chunk(self) -> bytes:
        """Returns the next bytes, or b"" at the end. Only waiting for the server counts toward the timeout."""
        now = asyncio.get_running_loop().time
        deadline = now() + self._seconds_left
        async with asyncio.timeout_at(deadline):
            piece = await self._response.content.readany()
        self._seconds_left = deadline - now()
        return piece

    async def _resume(self, offset: int, failures: int, error: DwError) -> int:
        """Reopens the download at `offset`, and returns the count of consecutive failures.

        Raises `error` if it is not retryable or the attempts are used up.
        """
        failures += 1
        if not should_retry(error, failures):
            raise error
        self._response.close()
        await self._pause(failures)
        self._response = await self._reopen(ByteRange(start=offset, end=self._wanted.end))
        self._seconds_left = self._phase_seconds
        return failures

    def _verify(self) -> None:
        if self._hasher is not None and encode_digest(self._hasher.digest()) != self._digest:
            raise Corrupt(
                "remote.damaged",
                f"the content of {self.info.key!r} does not match the server's digest",
                hint="try again; if the error persists, the object is corrupt on the server",
            )


def _choose_verifier(info: RemoteObject, wanted: ByteRange) -> tuple[Hasher | None, str]:
    """Returns a hasher and the expected base64 digest. The hasher is None if no digest covers the range."""
    if wanted != ByteRange(start=0, end=info.size):
        return None, ""
    if info.checksum is not None:
        return new_hasher(info.checksum.kind), info.checksum.value
    if info.etag_is_digest:
        return hashlib.md5(usedforsecurity=False), encode_digest(bytes.fromhex(info.etag))
    return None, ""
