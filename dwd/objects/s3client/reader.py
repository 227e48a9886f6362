"""An opened object: its bytes as they come, held to the server's digest, gone on with where a connection breaks."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncGenerator, Awaitable, Callable

import aiohttp

from dwd.base.errors import Corrupt, DwError
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.core.retry_policy import TRIES_MAX, should_retry
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.s3client.request_timer import PROGRESS_BYTES
from dwd.objects.s3client.server import translated
from dwd.objects.s3protocol.checksums import Hasher, encode_digest, new_hasher
from dwd.objects.values import Checksum
from dwd.runtime.files import Buffer
from dwd.runtime.silence import note_progress

Reopen = Callable[[ByteRange], Awaitable[aiohttp.ClientResponse]]
"""Opens the same state of the object again, for what is left of it."""


class HttpReader:
    """Implements `dwd.objects.s3client.ports.RemoteReader`. `chunks` may be called once."""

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
        self._hasher, self._digest = _expected(info, wanted)

    @property
    def verifies(self) -> bool:
        return self._hasher is not None

    @property
    def length(self) -> int:
        return self._wanted.end - self._wanted.start

    def checksum(self) -> Checksum | None:
        return self.info.checksum if self._wanted == ByteRange(start=0, end=self.info.size) else None

    async def close(self) -> None:
        """Of one whose `chunks` nobody wants."""
        self._response.close()

    async def chunks(self) -> AsyncGenerator[Buffer, None]:
        at = progressed = self._wanted.start
        failures = 0
        try:
            while at < self._wanted.end:
                try:
                    while piece := await self._piece():
                        at += len(piece)
                        if at > self._wanted.end:
                            raise Corrupt("remote.too_long", f"received more data than the size of {self.info.key!r}")
                        if at - progressed >= PROGRESS_BYTES:
                            progressed, failures, self._seconds_left = at, 0, self._phase_seconds
                            note_progress()
                        if self._hasher is not None:
                            self._hasher.update(piece)
                        yield piece
                    broken: DwError = Corrupt("remote.cut_off", f"the download of {self.info.key!r} ended early")
                except (aiohttp.ClientError, TimeoutError, OSError) as error:
                    broken = translated(error)
                if at < self._wanted.end:
                    failures = await self._go_on(at, failures, broken)
            self._verify()
        finally:
            self._response.close()

    async def _piece(self) -> bytes:
        """Returns the next bytes, or none at the end. Only the wait for the server uses up the time."""
        now = asyncio.get_running_loop().time
        deadline = now() + self._seconds_left
        async with asyncio.timeout_at(deadline):
            piece = await self._response.content.readany()
        self._seconds_left = deadline - now()
        return piece

    async def _go_on(self, at: int, failures: int, broken: DwError) -> int:
        """Ask for the rest; how often that has failed in a row. Raises what broke it where there is no hope left."""
        failures += 1
        if failures == TRIES_MAX or not should_retry(broken):
            raise broken
        self._response.close()
        await self._pause(failures)
        self._response = await self._reopen(ByteRange(start=at, end=self._wanted.end))
        self._seconds_left = self._phase_seconds
        return failures

    def _verify(self) -> None:
        if self._hasher is not None and encode_digest(self._hasher.digest()) != self._digest:
            raise Corrupt(
                "remote.damaged",
                f"the content of {self.info.key!r} does not match the server's digest",
                hint="try again; if the error persists, the object is corrupt on the server",
            )


def _expected(info: RemoteObject, wanted: ByteRange) -> tuple[Hasher | None, str]:
    """What the bytes are to come to, in base64; None: the server gave nothing to hold them to."""
    if wanted != ByteRange(start=0, end=info.size):
        return None, ""
    if info.checksum is not None:
        return new_hasher(info.checksum.kind), info.checksum.value
    if info.etag_is_digest:
        return hashlib.md5(usedforsecurity=False), encode_digest(bytes.fromhex(info.etag))
    return None, ""
