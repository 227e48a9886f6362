"""A bucket as its clients see it, whoever serves it.

Implementations: `dwd.objects.s3client.bucket.HttpBucket` over HTTP, `dwd.objects.transfer.own_bucket.OwnBucket` on this
cluster's object API, which over an in-memory API also serves as the fake.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping, Sequence
from dataclasses import field
from typing import Protocol, runtime_checkable

from dwd.base.frozen import frozen
from dwd.objects.core.ranges import ByteRange
from dwd.objects.upload_port import Body
from dwd.objects.values import Checksum, CompletedPart, ObjectHeaders, Precondition

NO_HEADERS = ObjectHeaders()
NO_CONDITION = Precondition()


@frozen
class RemoteObject:
    """`etag` has no quotes. What stands below `modified_unix_ms` is left at its defaults in listings."""

    key: str
    size: int
    etag: str
    modified_unix_ms: int
    headers: ObjectHeaders = NO_HEADERS
    checksum: Checksum | None = None
    etag_is_digest: bool = True
    """The MD5 of the bytes. Not so of objects made of parts, or encrypted with a key of their own."""
    is_encrypted: bool = field(default=False, compare=False)


@frozen
class Undeleted:
    """An object that the server did not delete, and why."""

    key: str
    why: str


@runtime_checkable
class KnowsMd5(Protocol):
    """A body that can tell its MD5 before it is read. Any other body is held in memory while it is sent over HTTP."""

    async def md5(self) -> bytes: ...


@runtime_checkable
class MayDropTags(Protocol):
    """A bucket whose server may ignore the tags of a multipart upload, as Ceph 16 does."""

    async def ensure_tags(self, key: str, tags: Mapping[str, str], *, etag: str) -> None:
        """Sets the tags if this state of the object has none, unless the server knows no tags."""
        ...


class RemoteReader(Body, Protocol):
    """An opened object, which may be the body of a put.

    `chunks` goes on where it was when a connection breaks, as long as the object stays the same. It raises Corrupt at
    the end when the bytes are not what the server's digest says.
    """

    @property
    def info(self) -> RemoteObject: ...

    @property
    def verifies(self) -> bool:
        """Whether the server gave a digest to hold the bytes to."""
        ...

    async def close(self) -> None:
        """Of one whose `chunks` nobody wants."""
        ...


class RemoteBucket(Protocol):
    """What is asked of a bucket. Calls that change nothing, or can be repeated, are: with pauses, for a bounded time.

    Every method raises, besides what it names: Unavailable and Busy (worth another try later), PermissionDenied,
    Unauthenticated, NotFound for a bucket that is not there, Corrupt for an answer that cannot be read.
    """

    @property
    def name(self) -> str: ...

    def pages(self, *, prefix: str = "", after: str = "") -> AsyncGenerator[tuple[RemoteObject, ...], None]:
        """All objects after the key `after`, a page at a time, in the server's order, which is that of UTF-8 bytes on
        all but a few. To be closed by whoever stops early.
        """
        ...

    async def find(self, key: str) -> RemoteObject | None:
        """None: there is no such object."""
        ...

    async def first_part_bytes(self, key: str, *, etag: str) -> int:
        """How large the first part of a multipart object is; 0 where the server does not say."""
        ...

    async def open(self, key: str, *, etag: str = "", wanted: ByteRange | None = None) -> RemoteReader:
        """`etag`: only this state of the object. `wanted`: only this part, whose `info` may lack tags. Raises NotFound,
        Conflict remote.changed, Conflict remote.archived.
        """
        ...

    async def put(
        self, key: str, body: Body, *, headers: ObjectHeaders = NO_HEADERS, precondition: Precondition = NO_CONDITION
    ) -> str:
        """Returns the new object's etag. It sends once; a caller that can recreate the body may retry after Busy,
        Unavailable and OutcomeUnknown. Raises Conflict remote.changed, and whatever the body raises.
        """
        ...

    async def delete(self, objects: Sequence[RemoteObject]) -> tuple[Undeleted, ...]:
        """Deletes at most 1,000 objects, each only if its etag matches, where the server supports that condition."""
        ...

    async def begin_upload(self, key: str, *, headers: ObjectHeaders = NO_HEADERS) -> str:
        """The id of a new multipart upload."""
        ...

    async def put_part(self, key: str, upload: str, number: int, body: Body) -> CompletedPart:
        """Sent once, as `put`. Raises NotFound remote.no_such_upload."""
        ...

    async def parts(self, key: str, upload: str) -> tuple[CompletedPart, ...]:
        """All that arrived, by number. Raises NotFound remote.no_such_upload."""
        ...

    async def complete_upload(
        self, key: str, upload: str, parts: Sequence[CompletedPart], *, precondition: Precondition = NO_CONDITION
    ) -> str:
        """The new object's etag. Raises NotFound remote.no_such_upload, Conflict remote.changed."""
        ...

    async def abort_upload(self, key: str, upload: str) -> None:
        """Also of one that is no more."""
        ...
