"""Defines the client interface to a bucket on any S3 server.

`dwd.objects.s3client.bucket.HttpBucket` implements it over HTTP. `dwd.objects.transfer.own_bucket.OwnBucket` implements
it on this cluster's object API. With an in-memory object API, `OwnBucket` also serves as the test fake.
"""

from collections.abc import AsyncGenerator, Mapping, Sequence
from dataclasses import field
from typing import Protocol, runtime_checkable

from dwd.base.frozen import frozen
from dwd.objects.core.edits import TagHistory
from dwd.objects.core.ranges import ByteRange
from dwd.objects.upload_port import Body
from dwd.objects.values import Checksum, ChecksumKind, CompletedPart, ObjectHeaders, Precondition

NO_HEADERS = ObjectHeaders()
NO_CONDITION = Precondition()


@frozen
class RemoteObject:
    """An object's metadata. `etag` has no quotes. Listings fill in only the first four fields."""

    key: str
    size: int
    etag: str
    modified_unix_ms: int
    headers: ObjectHeaders = NO_HEADERS
    checksum: Checksum | None = None
    stored_checksum: str = field(default="", compare=False)
    """The value of its checksum, even if that is one of the parts' checksums, which `checksum` omits."""
    etag_is_digest: bool = True
    """Whether the ETag is the data's MD5. It is not for multipart, SSE-C and SSE-KMS objects."""
    is_encrypted: bool = field(default=False, compare=False)
    has_version_id: bool = field(default=False, compare=False)
    has_unread_tags: bool = False
    """Whether it has tags that the credentials may not read."""
    may_hide_tags: bool = field(default=False, compare=False)
    """Whether it may have tags that the server did not mention in its HEAD response."""
    tag_history: TagHistory | None = field(default=None, compare=False)
    """The edits of its tags. Only this cluster records them."""

    @property
    def client_tags_ms(self) -> int:
        """When a client edited its tags, or 0 unless that is known to be the last edit."""
        return self.tag_history.client_ms if self.tag_history else 0


@frozen
class HeaderHandling:
    """How a server changes the headers of one object. Names are those of HTTP, in lower case."""

    unkept: frozenset[str] = frozenset()
    """The headers that it drops or replaces."""
    defaults: Mapping[str, str] = field(default_factory=dict)
    """The headers that it adds to an object that was written without them."""
    guessed_type: str = ""
    """The type by which it replaces application/octet-stream, if it guesses one from the key."""
    keeps_odd_expires: bool = True
    """Whether it keeps an Expires that is not in HTTP's form of a date, such as `0`."""


@frozen
class Undeleted:
    """An object that the server did not delete, and why."""

    key: str
    why: str


@runtime_checkable
class KnowsMd5(Protocol):
    """An upload body that provides its MD5 in advance, for the Content-MD5 header.

    Any other body must be buffered in memory to compute its MD5 before it is sent.
    """

    async def md5(self) -> bytes: ...


@runtime_checkable
class KnowsCrc32(Protocol):
    """An upload body that may come with a checksum for the server to store."""

    def get_crc32(self) -> str:
        """Returns the CRC32 in base64, or "" if none is to be sent."""
        ...


class RemoteReader(Body, Protocol):
    """An opened object, which can serve as the body of a put.

    `chunks` resumes after a broken connection if the object is unchanged. It raises Corrupt at the end if the data does
    not match the server's digest.
    """

    @property
    def info(self) -> RemoteObject: ...

    @property
    def verifies(self) -> bool:
        """Whether the server supplied a digest to verify the data against."""
        ...

    async def close(self) -> None:
        """Releases a reader whose `chunks` will not be consumed."""
        ...


class RemoteBucket(Protocol):
    """A bucket client. Read-only and idempotent calls are retried with backoff for a bounded time.

    Any method may raise Unavailable or Busy (both retryable), PermissionDenied or Unauthenticated. A missing bucket
    raises NotFound, and an invalid response raises Corrupt.
    """

    @property
    def name(self) -> str: ...

    def pages(self, *, prefix: str = "", after: str = "") -> AsyncGenerator[tuple[RemoteObject, ...]]:
        """Yields pages of the objects after the key `after`, in the server's order (usually UTF-8 byte order).

        A caller that stops early must close the generator.
        """
        ...

    async def find(self, key: str) -> RemoteObject | None:
        """Returns the object's metadata, or None if it does not exist."""
        ...

    async def first_part_bytes(self, key: str, *, etag: str) -> int:
        """Returns the size of a multipart object's first part, or 0 if it is unknown, or not that of the others."""
        ...

    async def open(self, key: str, *, etag: str = "", wanted: ByteRange | None = None) -> RemoteReader:
        """Opens the object for reading. If `etag` is given, the object must match it.

        If only the byte range `wanted` is read, the reader's `info` may lack the tags. Raises NotFound, and Conflict
        remote.changed or remote.archived.
        """
        ...

    async def put(
        self, key: str, body: Body, *, headers: ObjectHeaders = NO_HEADERS, precondition: Precondition = NO_CONDITION
    ) -> str:
        """Uploads an object without retrying, and returns its ETag.

        A caller that can recreate the body may retry after Busy, Unavailable and OutcomeUnknown. Raises Conflict
        remote.changed, and whatever the body raises.
        """
        ...

    async def mark_time(self, prefix: str, *, waits: bool = True) -> int:
        """Returns a time of the server's clock in Unix milliseconds that divides earlier writes from later ones.

        An object that was written before the call is not newer, and one that is written after the call is. Without
        `waits`, the latter holds only a second after the call. The credentials must be allowed to list `prefix`.
        """
        ...

    async def keeps_tags(self, key: str) -> bool:
        """Returns whether the server stores tags. If not, uploads leave them out. It may test that next to `key`."""
        ...

    async def can_encrypt(self, key: str) -> bool:
        """Returns whether the server encrypts uploads, by default or on request. It may test that next to `key`."""
        ...

    async def encrypts_on_request(self, key: str) -> bool:
        """Returns whether the field `kms` of an upload's headers has an effect. It may test that next to `key`."""
        ...

    async def needs_checksums(self, key: str) -> bool:
        """Returns whether only a CRC32, sent with an upload, later shows its contents. It may test that next to `key`.

        That is so if the server makes ETags that are no digests, and returns such checksums.
        """
        ...

    async def probe_headers(self, key: str) -> HeaderHandling:
        """Returns how the server changes headers. It may test that next to `key`."""
        ...

    async def rewrite(self, old: RemoteObject, headers: ObjectHeaders) -> None:
        """Has the server write an object of at most 5 GiB again, with these headers and tags.

        It keeps its storage class, encryption and lock. Raises Conflict remote.changed if its ETag has changed.
        """
        ...

    async def read_tags(self, key: str) -> Mapping[str, str]:
        """Returns the object's tags. `find` omits them if the server does not mention them in a HEAD response."""
        ...

    async def set_tags(self, key: str, tags: Mapping[str, str]) -> None:
        """Replaces the object's tags. Raises NotFound."""
        ...

    async def delete(self, objects: Sequence[RemoteObject]) -> tuple[Undeleted, ...]:
        """Deletes at most 1,000 objects, and returns those that were not deleted.

        If the server supports conditional deletes, an object is deleted only if its ETag matches.
        """
        ...

    async def begin_upload(
        self, key: str, *, headers: ObjectHeaders = NO_HEADERS, checksum_kind: ChecksumKind | None = None
    ) -> str:
        """Starts a multipart upload and returns its id. With `checksum_kind`, each part needs such a checksum."""
        ...

    async def put_part(self, key: str, upload: str, number: int, body: Body) -> CompletedPart:
        """Uploads a part without retrying, like `put`. Raises NotFound remote.no_such_upload."""
        ...

    async def parts(self, key: str, upload: str) -> tuple[CompletedPart, ...]:
        """Lists the uploaded parts in order. Raises NotFound remote.no_such_upload."""
        ...

    async def complete_upload(
        self, key: str, upload: str, parts: Sequence[CompletedPart], *, precondition: Precondition = NO_CONDITION
    ) -> str:
        """Completes the upload and returns the ETag. Raises NotFound remote.no_such_upload, Conflict remote.changed."""
        ...

    async def abort_upload(self, key: str, upload: str) -> None:
        """Aborts the upload. Succeeds if it no longer exists."""
        ...
