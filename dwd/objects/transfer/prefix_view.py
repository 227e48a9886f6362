"""Presents the keys below a prefix as a separate bucket, so that a copy can change the prefix."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import replace

from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.ports import NO_CONDITION, NO_HEADERS, RemoteBucket, RemoteObject, RemoteReader, Undeleted
from dwd.objects.upload_port import Body
from dwd.objects.values import CompletedPart, ObjectHeaders, Precondition


class PrefixView:
    """Implements `dwd.objects.s3client.ports.RemoteBucket`. The key that is `root` itself would be empty, and is left
    out.
    """

    def __init__(self, whole: RemoteBucket, root: str) -> None:
        self.name = whole.name
        self._whole = whole
        self._root = root

    async def pages(self, *, prefix: str = "", after: str = "") -> AsyncGenerator[tuple[RemoteObject, ...], None]:
        async with aclosing(self._whole.pages(prefix=self._root + prefix, after=self._root + after)) as pages:
            async for page in pages:
                yield tuple(map(self._inside, page))

    async def find(self, key: str) -> RemoteObject | None:
        found = await self._whole.find(self._root + key)
        return None if found is None else self._inside(found)

    async def first_part_bytes(self, key: str, *, etag: str) -> int:
        return await self._whole.first_part_bytes(self._root + key, etag=etag)

    async def open(self, key: str, *, etag: str = "", wanted: ByteRange | None = None) -> RemoteReader:
        """The reader's `info` has the whole key."""
        return await self._whole.open(self._root + key, etag=etag, wanted=wanted)

    async def put(
        self, key: str, body: Body, *, headers: ObjectHeaders = NO_HEADERS, precondition: Precondition = NO_CONDITION
    ) -> str:
        return await self._whole.put(self._root + key, body, headers=headers, precondition=precondition)

    async def delete(self, objects: Sequence[RemoteObject]) -> tuple[Undeleted, ...]:
        left = await self._whole.delete([replace(one, key=self._root + one.key) for one in objects])
        return tuple(replace(one, key=one.key.removeprefix(self._root)) for one in left)

    async def begin_upload(self, key: str, *, headers: ObjectHeaders = NO_HEADERS) -> str:
        return await self._whole.begin_upload(self._root + key, headers=headers)

    async def put_part(self, key: str, upload: str, number: int, body: Body) -> CompletedPart:
        return await self._whole.put_part(self._root + key, upload, number, body)

    async def parts(self, key: str, upload: str) -> tuple[CompletedPart, ...]:
        return await self._whole.parts(self._root + key, upload)

    async def complete_upload(
        self, key: str, upload: str, parts: Sequence[CompletedPart], *, precondition: Precondition = NO_CONDITION
    ) -> str:
        return await self._whole.complete_upload(self._root + key, upload, parts, precondition=precondition)

    async def abort_upload(self, key: str, upload: str) -> None:
        await self._whole.abort_upload(self._root + key, upload)

    def _inside(self, one: RemoteObject) -> RemoteObject:
        return replace(one, key=one.key.removeprefix(self._root))
