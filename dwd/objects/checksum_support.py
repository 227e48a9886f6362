"""Computes checksums that the client did not send."""

import asyncio
import base64
from collections.abc import AsyncGenerator
from contextlib import aclosing

from dwd.objects.context import Context
from dwd.objects.core.hashers import new_hasher
from dwd.objects.upload_port import Body
from dwd.objects.values import Checksum, ChecksumKind
from dwd.runtime.files import Buffer


def with_checksum(context: Context, body: Body, kind: ChecksumKind | None) -> Body:
    """Wraps the body so that reading it computes a checksum of `kind`.

    A body whose `checksum_kind` is already `kind` is returned unchanged.
    """
    if kind is None or getattr(body, "checksum_kind", None) is kind:
        return body
    return _HashedBody(context, body, kind)


class _HashedBody:
    def __init__(self, context: Context, body: Body, kind: ChecksumKind) -> None:
        self._executor, self._body, self._kind = context.hashing, body, kind
        self._hasher = new_hasher(kind)

    @property
    def length(self) -> int | None:
        return self._body.length

    async def chunks(self) -> AsyncGenerator[Buffer]:
        loop = asyncio.get_running_loop()
        async with aclosing(self._body.chunks()) as chunks:
            async for chunk in chunks:
                await loop.run_in_executor(self._executor, self._hasher.update, chunk)
                yield chunk
                del chunk

    def checksum(self) -> Checksum | None:
        return Checksum(kind=self._kind, value=base64.b64encode(self._hasher.digest()).decode())
