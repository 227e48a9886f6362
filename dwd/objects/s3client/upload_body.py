"""Streams the body of an upload to another S3 server, and verifies its length and MD5.

If the body itself raises an error, that error is kept, so that it is not mistaken for a connection failure.
"""

import asyncio
import hashlib
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

from dwd.base.errors import Corrupt, InvalidArgument
from dwd.objects.core.checksums import is_md5_etag
from dwd.objects.s3client.core.answers import malformed_response_error
from dwd.objects.s3client.ports import KnowsCrc32, KnowsMd5
from dwd.objects.upload_port import Body
from dwd.runtime.files import Buffer


class SentBody:
    """Sends a body once. Raises InvalidArgument if its length is unknown."""

    def __init__(self, body: Body) -> None:
        if body.length is None:
            raise InvalidArgument("remote.length_needed", "an upload to an S3 server requires a content length")
        self.length = body.length
        self.crc32 = body.get_crc32() if isinstance(body, KnowsCrc32) else ""
        self.failure: Exception | None = None
        """The error that the body raised. It is kept because the connection only reports that sending failed."""
        self._body = body
        self._sent = 0
        self._md5 = b""
        self._pieces: list[Buffer] | None = None

    async def compute_md5(self) -> bytes:
        """Computes the body's MD5, and must be called before `chunks`. Raises the same errors as `chunks`."""
        if isinstance(self._body, KnowsMd5):
            self._md5 = await self._body.md5()
            return self._md5
        md5, pieces = hashlib.md5(usedforsecurity=False), []
        async for piece in self.chunks():
            md5.update(piece)
            pieces.append(piece)
            await asyncio.sleep(0)
        self._md5, self._pieces, self._sent = md5.digest(), pieces, 0
        return self._md5

    async def chunks(self) -> AsyncIterator[Buffer]:
        """Yields the body, but withholds the last chunk until the whole body is verified.

        The server would store the object as soon as the last byte arrives. Raises the body's own errors, and Corrupt if
        its length is not as declared.
        """
        held: Buffer = b""
        try:
            async with aclosing(self._body.chunks() if self._pieces is None else _replay(self._pieces)) as chunks:
                async for chunk in chunks:
                    self._sent += len(chunk)
                    if self._sent > self.length:
                        break
                    if held:
                        yield held
                    held = chunk
            self._check_length()
            yield held
        except Exception as error:
            self.failure = error
            raise

    def _check_length(self) -> None:
        if self._sent != self.length:
            raise Corrupt("remote.body_length", f"the body had {self._sent} bytes, expected {self.length}")

    def check(self, etag: str, *, is_md5: bool) -> None:
        """Verifies the server's ETag against the data that was sent. Raises Corrupt if the upload is unconfirmed."""
        if not etag or self._sent != self.length:
            raise malformed_response_error("an upload was confirmed without an ETag, or before it was fully sent")
        if is_md5 and is_md5_etag(etag) and etag != self._md5.hex():
            raise Corrupt(
                "remote.bad_digest", "the data stored by the server does not match the data sent", hint="try again"
            )


async def _replay(pieces: list[Buffer]) -> AsyncGenerator[Buffer]:
    for piece in pieces:
        yield piece
        await asyncio.sleep(0)
