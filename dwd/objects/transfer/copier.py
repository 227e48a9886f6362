"""Copies one object between buckets, and verifies the copy before it becomes visible.

The method of verification depends on the source object:

* If it is in this cluster, the block store verifies each read, and the target checks each upload's MD5.
* If it has a checksum, or its ETag is an MD5, the data is verified against that digest while it streams.
* If it consists of parts of one size, it is copied in the same parts. The upload is completed only if the copy has the
  same ETag.
* Otherwise, it is copied in parts and then read a second time. The upload is completed only if both reads match.

Invariants:

* The target object is replaced only if it is unchanged since it was compared with the source. A delayed copy therefore
  cannot overwrite a newer write.
* Open multipart uploads are recorded in `uploads`, so that a node that takes over the job can resume or abort them.
"""

from __future__ import annotations

import hashlib
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace

from dwd.base.errors import Conflict, Corrupt, DwError, NotFound
from dwd.base.units import GIB, MIB
from dwd.meta.jobs.core.retries import is_outage
from dwd.objects.core.checksums import composite_etag, is_md5_etag
from dwd.objects.core.ranges import ByteRange
from dwd.objects.encryption import KmsOptions
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject, RemoteReader
from dwd.objects.transfer.core.comparison import MARK, build_copy_headers
from dwd.objects.transfer.core.marks import TAGS, Marking, add_mark, read_digests
from dwd.objects.transfer.core.part_sizes import choose_part_bytes, etag_part_count, fits_part_count, split_into_parts
from dwd.objects.transfer.core.progress import OpenUpload, upload_name
from dwd.objects.transfer.lookup import confirm_tags
from dwd.objects.values import Checksum, CompletedPart, ObjectHeaders, Precondition
from dwd.runtime.files import Buffer
from dwd.runtime.request_window import RequestWindow

PUT_BYTES_MAX = 5 * GIB
REWRITE_BYTES_MIN = MIB
"""A smaller object is uploaded again for new tags. That takes fewer requests than a copy within the server."""
PARTS_AT_ONCE = 3
PARTS_AT_ONCE_MAX = 12
"""The limit on concurrent parts, divided among a job's uploads. Each upload gets at least PARTS_AT_ONCE."""


class MeteredBody:
    """An upload body that reports each chunk's size to the callback `passing`.

    It implements `KnowsMd5`, and calls `reread` to compute the MD5 if the ETag does not provide it.
    """

    def __init__(
        self, reader: RemoteReader, passing: Callable[[int], Awaitable[None]], reread: Callable[[], Awaitable[bytes]]
    ) -> None:
        self._reread = reread
        self.length = reader.length
        self._reader = reader
        self._passing = passing

    async def md5(self) -> bytes:
        info = self._reader.info
        if self.length == info.size and info.etag_is_digest and is_md5_etag(info.etag):
            return bytes.fromhex(info.etag)
        return await self._reread()

    def checksum(self) -> Checksum | None:
        return self._reader.checksum()

    async def chunks(self) -> AsyncGenerator[Buffer]:
        async with aclosing(self._reader.chunks()) as chunks:
            async for chunk in chunks:
                yield chunk
                await self._passing(len(chunk))


class Copier:
    """Copies objects between two buckets. The callback `passing` receives each chunk's size, and may throttle.

    If `version` is given, the copier imports that one object version, and both buckets must be views that address it.
    The version's metadata and Object Lock settings are then preserved. If an object is encrypted, the copier sets the
    `kms` field of its headers, which tells the target to encrypt the copy.

    `marking` says whether each copy gets the mark by which a mirror recognizes its own writes. Without `needs_tags`,
    copies get no tags. With `needs_encryption`, an encrypted object is not sent to a target that cannot encrypt it.
    """

    def __init__(
        self,
        source: RemoteBucket,
        target: RemoteBucket,
        *,
        passing: Callable[[int], Awaitable[None]],
        uploads: dict[str, OpenUpload],
        version: str = "",
        marking: Marking = Marking.NONE,
        needs_tags: bool = True,
        needs_encryption: bool = False,
    ) -> None:
        self._needs_tags = needs_tags
        self._needs_encryption = needs_encryption
        self._version = version
        self._marking = marking
        self._source = source
        self._target = target
        self._passing = passing
        self._uploads = uploads

    async def copy(self, wanted: RemoteObject, there: RemoteObject | None) -> None:
        """Copies the source object `wanted`. `there` is the existing target object, if any.

        Raises Conflict remote.changed if either has changed, Conflict remote.archived, Corrupt and the buckets' errors.
        """
        precondition = Precondition(if_none_match=("*",)) if there is None else Precondition(if_match=(there.etag,))
        parts = etag_part_count(wanted.etag)
        if not wanted.size or (not parts and wanted.size <= PUT_BYTES_MAX):
            if await self._copy_whole(wanted, precondition):
                return
        elif parts:
            part_bytes = await self._source.first_part_bytes(wanted.key, etag=wanted.etag)
            if fits_part_count(wanted.size, part_bytes, parts) and await self._copy_parts(
                wanted, part_bytes, precondition, keeps_etag=True
            ):
                return
        _ = await self._copy_parts(wanted, choose_part_bytes(wanted.size), precondition, keeps_etag=False)

    async def abort_uploads(self) -> None:
        """Aborts all incomplete uploads."""
        for pending in list(self._uploads.values()):
            await self._target.abort_upload(pending.key, pending.upload)
            del self._uploads[pending.name]

    def _create_request_window(self) -> RequestWindow:
        return RequestWindow(least=PARTS_AT_ONCE, most=PARTS_AT_ONCE_MAX // max(1, len(self._uploads)))

    def _get_upload_name(self, key: str) -> str:
        return upload_name(key, self._version)

    async def _build_headers(self, info: RemoteObject, listed: RemoteObject) -> ObjectHeaders:
        if self._needs_encryption and info.is_encrypted and not await self._target.can_encrypt(listed.key):
            raise Conflict("transfer.no_encryption", "the target would not encrypt it; mirror with --no-encryption")
        headers = info.headers
        if not self._version:
            headers = build_copy_headers(info, modified_unix_ms=listed.modified_unix_ms)
        tags = headers.tags if self._needs_tags else {}
        headers = replace(headers, tags=tags, kms=KmsOptions() if info.is_encrypted else None)
        return add_mark(headers, listed, self._marking)

    async def retag(self, wanted: RemoteObject, copy: RemoteObject, tags: Mapping[str, str]) -> None:
        """Gives a copy the tags of its source. A mirror writes a remote copy again, because its mark describes them."""
        if self._marking is not Marking.FULL or copy.tag_history is not None:
            await self.copy_tags(copy, tags)
            return
        await self._require_tags_kept(copy.key)
        should_rewrite = wanted.size >= REWRITE_BYTES_MIN or copy.headers.lock is not None
        if not (should_rewrite and wanted.size <= PUT_BYTES_MAX and await self._try_rewrite(wanted, copy)):
            await self.copy(wanted, copy)

    async def _try_rewrite(self, wanted: RemoteObject, copy: RemoteObject) -> bool:
        """Returns False if the server does not copy the object onto itself, as for one that it has archived."""
        if (original := await self._source.find(wanted.key)) is None or original.etag != wanted.etag:
            return False
        headers = await self._build_headers(original, wanted)
        try:
            await self._target.rewrite(copy, headers)
        except DwError as error:
            if is_outage(error):
                raise
            return False
        written = await self._target.find(copy.key)
        if written is None or written.headers.user.get(MARK) != headers.user.get(MARK):
            return False
        if written.headers.tags != headers.tags:  # some servers ignore the tags of such a copy
            await self._target.set_tags(copy.key, headers.tags)
        return True

    async def copy_tags(self, copy: RemoteObject, tags: Mapping[str, str]) -> None:
        """Sets the tags of an existing copy. Raises Conflict remote.changed if it was replaced since its lookup."""
        await self._require_tags_kept(copy.key)
        if (current := await self._target.find(copy.key)) is None or current.etag != copy.etag:
            raise Conflict("remote.changed", f"{copy.key!r} was modified concurrently in the target")
        await self._target.set_tags(copy.key, tags)

    async def _require_tags_kept(self, key: str) -> None:
        if not await self._target.keeps_tags(key):
            raise Conflict("transfer.no_tags", "it was copied, but the target keeps no tags; mirror with --no-tags")

    async def _copy_whole(self, wanted: RemoteObject, precondition: Precondition) -> bool:
        """Copies with a single PUT. Returns False without copying if the source gives no digest to verify against."""
        async with self._open_source(wanted, None) as reader:
            if wanted.size and not reader.verifies:
                return False
            headers = await self._build_headers(replace(reader.info, etag=wanted.etag), wanted)
            body = MeteredBody(reader, self._passing, lambda: self._compute_md5(wanted, None, counted=False))
            _ = await self._target.put(wanted.key, body, headers=headers, precondition=precondition)
        if headers.tags:
            await self._require_tags_kept(wanted.key)
        return True

    @asynccontextmanager
    async def _open_source(self, wanted: RemoteObject, span: ByteRange | None) -> AsyncIterator[RemoteReader]:
        """Opens the source object if it still matches the listing. Closes the reader on exit, even if it is unread."""
        etag = wanted.etag if wanted.size else ""  # MinIO lists an encrypted folder with an ETag that it does not match
        reader = await self._source.open(wanted.key, etag=etag, wanted=span)
        try:
            if reader.info.size != wanted.size:
                raise Conflict(
                    "remote.changed",
                    f"the listed size is {wanted.size} bytes, but the actual size is {reader.info.size}",
                )
            yield reader
        finally:
            await reader.close()

    async def _compute_md5(self, wanted: RemoteObject, span: ByteRange | None, *, counted: bool) -> bytes:
        """Reads a range of the source and returns its MD5. With `counted`, the bytes count against the rate limit."""
        digest = hashlib.md5(usedforsecurity=False)
        async with self._open_source(wanted, span) as reader, aclosing(reader.chunks()) as chunks:
            async for chunk in chunks:
                digest.update(chunk)
                await self._passing(len(chunk) if counted else 0)
        return digest.digest()

    async def _copy_parts(
        self, wanted: RemoteObject, part_bytes: int, precondition: Precondition, *, keeps_etag: bool
    ) -> bool:
        """Copies with a multipart upload. With `keeps_etag`, aborts and returns False if the ETag would differ."""
        upload, parts = await self._resume_or_begin_upload(wanted, part_bytes)
        spans = split_into_parts(wanted.size, part_bytes)

        verified: set[bool] = set()

        async def copy_part(number: int) -> None:
            span = spans[number - 1]
            async with self._open_source(wanted, span) as reader:
                verified.add(reader.verifies)
                if number not in parts:
                    body = MeteredBody(reader, self._passing, lambda: self._compute_md5(wanted, span, counted=False))
                    parts[number] = await self._target.put_part(wanted.key, upload, number, body)

        numbers = range(1, len(spans) + 1)
        await self._create_request_window().run([number for number in numbers if number not in parts] or [1], copy_part)
        uploaded = [parts[number] for number in numbers]
        if not all(verified):  # the source is another server, so the target is this cluster, whose ETags are MD5s
            if not keeps_etag:
                await self._verify_parts(wanted, spans, uploaded)
            elif composite_etag([part.etag for part in uploaded]) != wanted.etag:
                await self._abort(wanted.key, upload)
                return False
        etag = await self._target.complete_upload(wanted.key, upload, uploaded, precondition=precondition)
        del self._uploads[self._get_upload_name(wanted.key)]
        if self._needs_tags and not self._version:
            await self._ensure_tags(wanted.key, etag)
        return True

    async def _ensure_tags(self, key: str, etag: str) -> None:
        """Sets the tags of a completed upload if the server has ignored them, as Ceph 16 does."""
        original = await self._source.find(key)
        if original is not None and original.headers.tags:
            copy = await self._target.find(key)
            if copy is None or copy.etag != etag or copy.headers.tags:
                return
            # Tags that the source got during the upload would contradict the mark. They arrive as a change.
            if copy.tag_history is not None or read_digests(copy).get(TAGS) != "":
                await self.copy_tags(copy, original.headers.tags)

    async def _resume_or_begin_upload(
        self, wanted: RemoteObject, part_bytes: int
    ) -> tuple[str, dict[int, CompletedPart]]:
        """Resumes or starts an upload. Returns its id and the parts already uploaded."""
        saved = self._uploads.get(self._get_upload_name(wanted.key))
        if saved is not None and (saved.etag, saved.part_bytes) == (wanted.etag, part_bytes):
            try:
                return saved.upload, {p.number: p for p in await self._target.parts(wanted.key, saved.upload)}
            except NotFound:
                saved = None
        if saved is not None:
            await self._abort(wanted.key, saved.upload)
        info = await self._source.find(wanted.key)
        if info is None:
            raise NotFound("remote.no_such_key", f"{wanted.key!r} was deleted")
        if self._needs_tags:  # no GET of the whole object will mention them
            tags = await confirm_tags(self._source, replace(info, may_hide_tags=True), {})
            info = replace(info, headers=replace(info.headers, tags=tags))
        upload = await self._target.begin_upload(wanted.key, headers=await self._build_headers(info, wanted))
        self._uploads[self._get_upload_name(wanted.key)] = OpenUpload(
            key=wanted.key, etag=wanted.etag, upload=upload, part_bytes=part_bytes, version=self._version
        )
        return upload, {}

    async def _abort(self, key: str, upload: str) -> None:
        await self._target.abort_upload(key, upload)
        _ = self._uploads.pop(self._get_upload_name(key), None)

    async def _verify_parts(
        self, wanted: RemoteObject, spans: Sequence[ByteRange], parts: Sequence[CompletedPart]
    ) -> None:
        """Reads the source again. Aborts the upload and raises Corrupt if a part differs."""

        async def verify_part(pair: tuple[ByteRange, CompletedPart]) -> None:
            span, part = pair
            if (await self._compute_md5(wanted, span, counted=True)).hex() != part.etag:
                raise Corrupt("transfer.read_twice", f"two reads of {wanted.key!r} returned different data")

        try:
            await self._create_request_window().run(zip(spans, parts, strict=True), verify_part)
        except Corrupt:
            await self._abort(wanted.key, self._uploads[self._get_upload_name(wanted.key)].upload)
            raise
