"""Adapts a bucket of this cluster to `RemoteBucket`, the interface for a bucket on another S3 server.

The same code can therefore copy objects into the cluster and out of it.
"""

from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.objects.core.ranges import ByteRange, RangeRequest
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.ports import ObjectReader, Objects
from dwd.objects.s3client.ports import NO_CONDITION, NO_HEADERS, HeaderHandling, RemoteObject, Undeleted
from dwd.objects.upload_port import Body
from dwd.objects.values import (
    Caller,
    Checksum,
    ChecksumKind,
    CompletedPart,
    ListRequest,
    ObjectHeaders,
    ObjectInfo,
    Precondition,
)
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.files import Buffer

CALL_SECONDS = 30.0
BYTES_PER_SECOND_MIN = 4 * KIB
"""The minimum local write rate that deadlines assume. Time spent waiting for the body does not count."""
DELETIONS_AT_ONCE = 64
"""Each deletion is conditional, and may wait for a round trip to the deciding region."""
TRANSFER = Caller(user="", access_key="", admin=True)
"""The caller identity of transfer jobs, which may access every bucket on behalf of an operator."""
_CODES = {
    "objects.no_such_bucket": "remote.no_such_bucket",
    "objects.no_such_key": "remote.no_such_key",
    "objects.no_such_upload": "remote.no_such_upload",
    "objects.precondition_failed": "remote.changed",
    "objects.range_not_satisfiable": "remote.no_such_range",
}


@frozen
class BucketIdentity:
    """Tells a job's bucket from others of its name by the time of its creation, which the trash preserves."""

    created_from_ms: int = 0
    created_until_ms: int = 2**63


ANY_BUCKET = BucketIdentity()


class OwnReader:
    """Presents a local object as a `RemoteReader`. The block store already verifies the data."""

    verifies = True

    def __init__(self, reader: ObjectReader) -> None:
        self.info = to_remote_object(reader.info)
        self._reader = reader

    @property
    def length(self) -> int:
        return self._reader.range.end - self._reader.range.start

    def chunks(self) -> AsyncGenerator[Buffer]:
        return self._reader.chunks()

    async def close(self) -> None:
        """Does nothing, because no resources are held before the first chunk."""

    def checksum(self) -> Checksum | None:
        return self.info.checksum if self.length == self.info.size else None


class OwnBucket:
    """Presents a bucket of this cluster as a `dwd.objects.s3client.ports.RemoteBucket`.

    It checks the bucket's `identity` before each write and after each read.
    """

    def __init__(self, objects: Objects, clock: Clock, name: str, identity: BucketIdentity = ANY_BUCKET) -> None:
        self.name, self.identity = name, identity
        self._objects = objects
        self._clock = clock

    async def require_same(self) -> None:
        """Raises NotFound if the bucket was deleted, even if another one has its name now."""
        if self.identity == ANY_BUCKET:
            return
        bucket = await self._objects.bucket(TRANSFER, self.name, action=None, deadline=self._new_deadline())
        if not self.identity.created_from_ms <= bucket.created_unix_ms <= self.identity.created_until_ms:
            message = f"bucket {self.name} was deleted, and another bucket has its name"
            raise NotFound("remote.no_such_bucket", message, hint="cancel the job, or bring its bucket back")

    async def pages(self, *, prefix: str = "", after: str = "") -> AsyncGenerator[tuple[RemoteObject, ...]]:
        """Lists the objects under `prefix`, one page at a time."""
        more = True
        while more:
            request = ListRequest(bucket=self.name, prefix=prefix, after=after)
            with _translate_errors():
                page = await self._objects.list(TRANSFER, request, deadline=self._new_deadline())
            await self.require_same()
            yield tuple(to_remote_object(info) for info in page.objects)
            after, more = page.next_after, page.truncated

    async def find(self, key: str) -> RemoteObject | None:
        try:
            info = await self._objects.head(TRANSFER, self.name, key, deadline=self._new_deadline())
        except NotFound as error:
            if error.code != "objects.no_such_key":
                raise
            info = None
        await self.require_same()
        return None if info is None else to_remote_object(info)

    async def first_part_bytes(self, key: str, *, etag: str) -> int:
        deadline = self._new_deadline()
        with _translate_errors():
            opened = await self._objects.open(TRANSFER, self.name, key, part_number=1, deadline=deadline)
        _require_etag(opened.info, etag)
        size, count = opened.range.end - opened.range.start, opened.info.part_count
        if count > 2:  # a copy in equal parts would otherwise be uploaded in vain
            with _translate_errors():
                last = await self._objects.open(TRANSFER, self.name, key, part_number=count, deadline=deadline)
            return size if last.range.start == size * (count - 1) else 0
        return size if count else 0

    async def open(self, key: str, *, etag: str = "", wanted: ByteRange | None = None) -> OwnReader:
        byte_range = None if wanted is None else RangeRequest(first=wanted.start, last=wanted.end - 1)
        with _translate_errors():
            opened = await self._objects.open(
                TRANSFER, self.name, key, wanted=byte_range, deadline=self._new_deadline()
            )
        await self.require_same()
        _require_etag(opened.info, etag)
        return OwnReader(opened)

    async def put(
        self, key: str, body: Body, *, headers: ObjectHeaders = NO_HEADERS, precondition: Precondition = NO_CONDITION
    ) -> str:
        deadline = self._new_deadline(body.length or 0)
        with _translate_errors():
            headers, encryption = await self._prepare_write(headers)
            target = TRANSFER, self.name, key
            info = await self._objects.put(
                *target, body, headers=headers, precondition=precondition, encryption=encryption, deadline=deadline
            )
        return info.etag

    async def mark_time(self, prefix: str, *, waits: bool = True) -> int:
        del prefix, waits
        return self._clock.unix_ms()

    async def keeps_tags(self, key: str) -> bool:
        del key
        return True

    async def can_encrypt(self, key: str) -> bool:
        del key
        return True

    async def encrypts_on_request(self, key: str) -> bool:
        del key
        return True

    async def needs_checksums(self, key: str) -> bool:
        del key
        return False

    async def probe_headers(self, key: str) -> HeaderHandling:
        del key
        return HeaderHandling()

    async def rewrite(self, old: RemoteObject, headers: ObjectHeaders) -> None:
        body = await self.open(old.key, etag=old.etag)
        _ = await self.put(old.key, body, headers=headers, precondition=Precondition(if_match=(old.etag,)))

    async def read_tags(self, key: str) -> Mapping[str, str]:
        with _translate_errors():
            info = await self._objects.head(TRANSFER, self.name, key, deadline=self._new_deadline())
        await self.require_same()
        return info.headers.tags

    async def set_tags(self, key: str, tags: Mapping[str, str]) -> None:
        await self.require_same()
        with _translate_errors():
            _ = await self._objects.describe(
                TRANSFER, self.name, key, lambda old: replace(old, tags=tags), deadline=self._new_deadline()
            )

    async def delete(self, objects: Sequence[RemoteObject]) -> tuple[Undeleted, ...]:
        undeleted = []

        async def delete_one(entry: RemoteObject) -> None:
            await self.require_same()
            condition = Precondition(if_match=(entry.etag,)) if entry.etag else NO_CONDITION
            try:
                _ = await self._objects.delete(
                    TRANSFER, self.name, entry.key, precondition=condition, deadline=self._new_deadline()
                )
            except Conflict as error:
                undeleted.append(Undeleted(key=entry.key, why=error.message))

        await for_each_concurrent(objects, delete_one, at_once=min(len(objects), DELETIONS_AT_ONCE))
        return tuple(undeleted)

    async def begin_upload(
        self, key: str, *, headers: ObjectHeaders = NO_HEADERS, checksum_kind: ChecksumKind | None = None
    ) -> str:
        with _translate_errors():
            headers, encryption = await self._prepare_write(headers)
            target, deadline = (TRANSFER, self.name, key), self._new_deadline()
            upload = await self._objects.create_upload(
                *target, headers=headers, checksum_kind=checksum_kind, encryption=encryption, deadline=deadline
            )
        return upload.upload_id

    async def put_part(self, key: str, upload: str, number: int, body: Body) -> CompletedPart:
        deadline = self._new_deadline(body.length or 0)
        with _translate_errors():
            part = await self._objects.put_part(TRANSFER, self.name, key, upload, number, body, deadline=deadline)
        return CompletedPart(number=number, etag=part.etag)

    async def parts(self, key: str, upload: str) -> tuple[CompletedPart, ...]:
        """Lists the parts that the multipart upload has received."""
        parts: list[CompletedPart] = []
        more = True
        while more:
            after = parts[-1].number if parts else 0
            with _translate_errors():
                page = await self._objects.list_parts(
                    TRANSFER, self.name, key, upload, after=after, deadline=self._new_deadline()
                )
            parts += [CompletedPart(number=part.number, etag=part.etag) for part in page.parts]
            more = page.truncated
        return tuple(parts)

    async def complete_upload(
        self, key: str, upload: str, parts: Sequence[CompletedPart], *, precondition: Precondition = NO_CONDITION
    ) -> str:
        with _translate_errors():
            info = await self._objects.complete_upload(
                TRANSFER, self.name, key, upload, tuple(parts), precondition=precondition, deadline=self._new_deadline()
            )
        return info.etag

    async def abort_upload(self, key: str, upload: str) -> None:
        try:
            await self._objects.abort_upload(TRANSFER, self.name, key, upload, deadline=self._new_deadline())
        except NotFound as error:
            if error.code != "objects.no_such_upload":
                raise

    async def _prepare_write(self, headers: ObjectHeaders) -> tuple[ObjectHeaders, Encryption | None]:
        """Returns a write's headers and encryption. With `kms`, it is encrypted even if the bucket has no default."""
        await self.require_same()
        if headers.kms is None:
            return headers, None
        bucket = await self._objects.bucket(TRANSFER, self.name, deadline=self._new_deadline())
        is_plain = bucket.encryption.mode is EncryptionMode.NONE
        return replace(headers, kms=None), Encryption(mode=EncryptionMode.CLUSTER) if is_plain else None

    def _new_deadline(self, transfer_bytes: int = 0) -> float:
        return self._clock.monotonic() + CALL_SECONDS + transfer_bytes / BYTES_PER_SECOND_MIN


def to_remote_object(info: ObjectInfo) -> RemoteObject:
    full_checksum = info.checksum if info.checksum is not None and not info.checksum.composite else None
    return RemoteObject(
        key=info.key,
        size=info.size,
        etag=info.etag,
        modified_unix_ms=info.modified_unix_ms,
        headers=info.headers,
        checksum=full_checksum,
        stored_checksum=info.checksum.value if info.checksum else "",
        is_encrypted=info.encryption.mode is not EncryptionMode.NONE,
        tag_history=info.tag_history,
    )


def _require_etag(info: ObjectInfo, etag: str) -> None:
    if etag and info.etag != etag:
        raise Conflict("remote.changed", f"{info.bucket}/{info.key} has changed")


@contextmanager
def _translate_errors() -> Iterator[None]:
    """Maps local error codes to remote ones, so that callers treat both kinds of bucket alike."""
    try:
        yield
    except DwError as error:
        code = _CODES.get(error.code)
        if code is None:
            raise
        raise type(error)(code, error.message, hint=error.hint) from error
