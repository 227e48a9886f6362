"""What every implementation of the RemoteBucket port does, and every server behind it.

A test module subclasses RemoteBucketContract and provides the fixture `bucket`: an empty one. What a server is known
to do otherwise stands in a field of the subclass.
"""

import hashlib
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, ClassVar

import pytest

from dwd.base.errors import Conflict, DwError, NotFound
from dwd.objects.core.checksums import composite_etag
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.ports import RemoteBucket, RemoteReader
from dwd.objects.values import Checksum, ObjectHeaders, Precondition
from dwd.runtime.files import Buffer

PART_BYTES = 5 * 1024 * 1024
STRANGE_KEYS = (
    "a//b",
    "a/../b",
    "a b+c&d<e>\"f'",
    "dir/",
    "ümläut/日本/🦊",
    "per%20cent",
    "q?uery#x",
    "tab\tkey",
    "~-_.",
)
HEADERS = ObjectHeaders(
    content_type="text/x",
    system={"cache-control": "no-cache"},
    user={"colour": "blue", "place": "Köln"},
    tags={"team": "a b+c"},
)


class Given:
    """A body of known bytes; `failure` is raised at its end."""

    def __init__(self, data: bytes, *, failure: Exception | None = None, says: int | None = None) -> None:
        self.data, self.failure = data, failure
        self.length = len(data) if says is None else says

    async def chunks(self) -> AsyncGenerator[Buffer]:
        for at in range(0, len(self.data), 300_000):
            yield memoryview(self.data)[at : at + 300_000]
        if self.failure is not None:
            raise self.failure

    def checksum(self) -> Checksum | None:
        return None


def pattern(size: int) -> bytes:
    return (b"0123456789abcdefghijklmnopqrstuvwxyz!" * (size // 37 + 1))[:size]


def md5(data: bytes) -> str:
    return hashlib.md5(data, usedforsecurity=False).hexdigest()


async def content(reader: RemoteReader) -> bytes:
    async with aclosing(reader.chunks()) as chunks:
        return b"".join([bytes(chunk) async for chunk in chunks])


async def listed(bucket: RemoteBucket, **wanted: str) -> list[str]:
    async with aclosing(bucket.pages(**wanted)) as pages:
        return [one.key async for page in pages for one in page]


async def code_of(awaitable: Any, kind: type[DwError]) -> str:
    with pytest.raises(kind) as caught:
        await awaitable
    return caught.value.code


class RemoteBucketContract:
    """The laws."""

    keys: ClassVar[tuple[str, ...]] = STRANGE_KEYS
    """Those that the server can hold."""
    headers: ClassVar[ObjectHeaders] = HEADERS
    """What the server keeps of HEADERS."""
    tells_parts: ClassVar[bool] = True
    """It says how large the first part of an object is."""
    names_missing_uploads: ClassVar[bool] = True
    """A part of an upload that there is not is refused as such."""
    if_match: ClassVar[bool] = True
    """It judges If-Match on writes."""

    @pytest.mark.parametrize("size", [0, 1, 700_001])
    async def test_object_comes_back_whole_and_in_part(self, bucket: RemoteBucket, size: int) -> None:
        data = pattern(size)
        assert await bucket.put("k", Given(data), headers=HEADERS) == md5(data)
        reader = await bucket.open("k", etag=md5(data))
        assert (reader.info.headers, reader.info.size, reader.length) == (self.headers, size, size)
        assert reader.verifies
        assert await content(reader) == data
        found = await bucket.find("k")
        assert found is not None
        assert (found.size, found.etag, found.headers) == (size, md5(data), self.headers)
        if size > 100:
            part = await bucket.open("k", wanted=ByteRange(start=10, end=100))
            assert (part.length, part.info.size) == (90, size)
            assert await content(part) == data[10:100]

    async def test_missing_things_are_named(self, bucket: RemoteBucket) -> None:
        assert await bucket.find("nothing") is None
        assert await code_of(bucket.open("nothing"), NotFound) == "remote.no_such_key"
        if self.names_missing_uploads:
            assert await code_of(bucket.put_part("k", "0" * 32, 1, Given(b"x")), NotFound) == "remote.no_such_upload"

    async def test_every_key_is_listed_as_it_was_stored(self, bucket: RemoteBucket) -> None:
        for key in self.keys:
            _ = await bucket.put(key, Given(key.encode()))
        found = await listed(bucket)
        assert sorted(found) == sorted(self.keys)
        for key in self.keys:
            assert await content(await bucket.open(key)) == key.encode()

    async def test_listing_goes_on_after_a_key(self, bucket: RemoteBucket) -> None:
        for key in ("a/1", "a/2", "b", "c/1", "d"):
            _ = await bucket.put(key, Given(b"x"))
        assert await listed(bucket, after="a/1") == ["a/2", "b", "c/1", "d"]
        assert await listed(bucket, prefix="a/") == ["a/1", "a/2"]

    async def test_precondition_is_judged(self, bucket: RemoteBucket) -> None:
        first = await bucket.put("k", Given(b"1"), precondition=Precondition(if_none_match=("*",)))
        again = bucket.put("k", Given(b"2"), precondition=Precondition(if_none_match=("*",)))
        assert await code_of(again, Conflict) == "remote.changed"
        if self.if_match:
            other = bucket.put("k", Given(b"2"), precondition=Precondition(if_match=(md5(b"other"),)))
            assert await code_of(other, Conflict) == "remote.changed"
            _ = await bucket.put("k", Given(b"3"), precondition=Precondition(if_match=(first,)))
        assert await code_of(bucket.open("k", etag=md5(b"other")), Conflict) == "remote.changed"

    async def test_parts_become_an_object_whose_etag_says_so(self, bucket: RemoteBucket) -> None:
        pieces = [pattern(PART_BYTES), pattern(PART_BYTES)[::-1], b"end"]
        upload = await bucket.begin_upload("k", headers=HEADERS)
        made = [await bucket.put_part("k", upload, number, Given(piece)) for number, piece in enumerate(pieces, 1)]
        assert [part.etag for part in made] == [md5(piece) for piece in pieces]
        assert await bucket.parts("k", upload) == tuple(made)
        etag = await bucket.complete_upload("k", upload, made)
        assert etag == composite_etag([part.etag for part in made])
        if self.headers.tags:
            await bucket.set_tags("k", HEADERS.tags)  # Ceph 16 ignores the tags of an upload in parts
        if self.tells_parts:
            assert await bucket.first_part_bytes("k", etag=etag) == PART_BYTES
        reader = await bucket.open("k", etag=etag)
        assert reader.info.headers == self.headers, reader.info.headers
        assert await content(reader) == b"".join(pieces)

    async def test_aborted_upload_is_gone_and_may_be_aborted_again(self, bucket: RemoteBucket) -> None:
        upload = await bucket.begin_upload("k")
        await bucket.abort_upload("k", upload)
        await bucket.abort_upload("k", upload)
        assert await bucket.find("k") is None

    async def test_many_are_deleted_at_once(self, bucket: RemoteBucket) -> None:
        for key in (*self.keys, "stays"):
            _ = await bucket.put(key, Given(b"x"))
        async with aclosing(bucket.pages()) as pages:
            found = [one async for page in pages for one in page if one.key != "stays"]
        assert await bucket.delete(found) == ()
        assert await listed(bucket) == ["stays"]

    async def test_error_of_a_body_is_the_one_that_is_raised_and_nothing_is_stored(self, bucket: RemoteBucket) -> None:
        wrong = Conflict("test.body", "the body broke")
        assert await code_of(bucket.put("k", Given(pattern(400_000), failure=wrong)), Conflict) == "test.body"
        assert await bucket.find("k") is None
