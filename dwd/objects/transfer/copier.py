"""Copies one object between buckets, and verifies the copy before it becomes visible.

The method of verification depends on the source object:

* If it is in this cluster, the block store verifies each read, and the target checks each upload's MD5.
* If it has a checksum, or its ETag is an MD5, the data is verified against that digest while it streams.
* If it consists of parts of one size, it is copied in the same parts. The upload is completed only if the copy has the
  same ETag.
* Otherwise, it is copied in parts and read twice. The upload is completed only if both reads match.

A mirror's mark must identify the contents before the upload begins (`contents`). The source's ETag usually does. If the
copy cannot have that ETag, the source is hashed first.

Invariants:

* The target object is replaced only if it is unchanged since it was compared with the source. A delayed copy therefore
  cannot overwrite a newer write.
* Open multipart uploads are recorded in `uploads`, so that a node that takes over the job can resume or abort them.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace
from functools import partial

from dwd.base.errors import Conflict, Corrupt, DwError, NotFound
from dwd.base.units import GIB, MIB
from dwd.meta.jobs.core.retries import is_outage
from dwd.objects.core.checksums import composite_checksum, composite_etag, is_md5_etag
from dwd.objects.core.ranges import ByteRange
from dwd.objects.encryption import KmsOptions
from dwd.objects.s3client.core.refusals import may_refuse_checksums
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject, RemoteReader
from dwd.objects.transfer.contents import Hashes, hash_contents
from dwd.objects.transfer.core.comparison import MARK, build_copy_headers
from dwd.objects.transfer.core.marks import TAGS, Fingerprint, Marking, add_mark, compute_digests, read_digests
from dwd.objects.transfer.core.part_sizes import choose_part_bytes, etag_part_count, fits_part_count, split_into_parts
from dwd.objects.transfer.core.progress import OpenUpload, upload_name
from dwd.objects.transfer.lookup import confirm_tags
from dwd.objects.values import Checksum, ChecksumKind, CompletedPart, ObjectHeaders, Precondition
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

    It implements `KnowsCrc32` and `KnowsMd5`, and calls `reread` to compute the MD5 if the ETag does not provide it.
    """

    def __init__(
        self,
        reader: RemoteReader,
        passing: Callable[[int], Awaitable[None]],
        reread: Callable[[], Awaitable[Hashes]],
        crc32: str = "",
    ) -> None:
        self._reread, self._crc32 = reread, crc32
        self.length = reader.length
        self._reader = reader
        self._passing = passing

    async def md5(self) -> bytes:
        info = self._reader.info
        if self.length == info.size and info.etag_is_digest and is_md5_etag(info.etag):
            return bytes.fromhex(info.etag)
        return bytes.fromhex((await self._reread()).md5)

    def get_crc32(self) -> str:
        return self._crc32

    def checksum(self) -> Checksum | None:
        return Checksum(kind=ChecksumKind.CRC32, value=self._crc32) if self._crc32 else self._reader.checksum()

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
        parts = etag_part_count(wanted.etag)
        if not wanted.size or (not parts and wanted.size <= PUT_BYTES_MAX):
            if await self._copy_whole(wanted, there):
                return
        elif parts:
            part_bytes = await self._source.first_part_bytes(wanted.key, etag=wanted.etag)
            if fits_part_count(wanted.size, part_bytes, parts) and await self._copy_parts(
                wanted, part_bytes, there, keeps_etag=True
            ):
                return
        _ = await self._copy_parts(wanted, choose_part_bytes(wanted.size), there, keeps_etag=False)

    async def abort_uploads(self) -> None:
        """Aborts all incomplete uploads."""
        for pending in list(self._uploads.values()):
            await self._target.abort_upload(pending.key, pending.upload)
            del self._uploads[pending.name]

    def _create_request_window(self) -> RequestWindow:
        return RequestWindow(least=PARTS_AT_ONCE, most=PARTS_AT_ONCE_MAX // max(1, len(self._uploads)))

    def _get_upload_name(self, key: str) -> str:
        return upload_name(key, self._version)

    async def _build_headers(self, info: RemoteObject, listed: RemoteObject, fingerprint: Fingerprint) -> ObjectHeaders:
        if self._needs_encryption and info.is_encrypted and not await self._target.can_encrypt(listed.key):
            raise Conflict("transfer.no_encryption", "the target would not encrypt it; mirror with --no-encryption")
        headers = info.headers
        if not self._version:
            headers = build_copy_headers(info, modified_unix_ms=listed.modified_unix_ms)
        tags = headers.tags if self._needs_tags else {}
        headers = replace(headers, tags=tags, kms=KmsOptions() if info.is_encrypted else None)
        return add_mark(headers, listed, self._marking, fingerprint)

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
        known = [wanted.etag, copy.etag, copy.stored_checksum]
        if not is_md5_etag(wanted.etag):  # AWS joins the parts, and computes the ETag and the checksum anew
            whole = await self._hash_source(wanted, None, with_crc32=True)
            known += [whole.md5, whole.crc32]
        headers = await self._build_headers(original, wanted, Fingerprint.of(*known))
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

    async def _copy_whole(self, wanted: RemoteObject, there: RemoteObject | None) -> bool:
        """Copies with a single PUT. Returns False without copying if the source gives no digest to verify against."""
        async with self._open_source(wanted, None) as reader:
            if wanted.size and not reader.verifies:
                return False
            stored = reader.checksum()
            crc32 = await self._find_crc32(wanted, stored) if await self._needs_checksums(wanted.key) else ""
            md5 = wanted.etag
            if self._marking is Marking.FULL and wanted.size and not is_md5_etag(md5):
                md5 = (await self._hash_source(wanted, None)).md5
            fingerprint = Fingerprint.of(md5, crc32 or (stored.value if stored else ""))
            headers = await self._build_headers(replace(reader.info, etag=wanted.etag), wanted, fingerprint)
            body = MeteredBody(reader, self._passing, lambda: self._hash_source(wanted, None), crc32)
            _ = await self._target.put(wanted.key, body, headers=headers, precondition=_build_precondition(there))
        if headers.tags:
            await self._require_tags_kept(wanted.key)
        return True

    async def _needs_checksums(self, key: str) -> bool:
        return self._marking is Marking.FULL and await self._target.needs_checksums(key)

    async def _find_crc32(self, wanted: RemoteObject, stored: Checksum | None) -> str:
        if stored is not None and stored.kind is ChecksumKind.CRC32:
            return stored.value
        return (await self._hash_source(wanted, None, with_crc32=True)).crc32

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

    async def _hash_source(self, wanted: RemoteObject, span: ByteRange | None, *, with_crc32: bool = False) -> Hashes:
        """Reads a range of the source. The bytes count against the rate limit only if nothing else verifies them."""
        async with self._open_source(wanted, span) as reader:
            return await hash_contents(
                reader, lambda count: self._passing(0 if reader.verifies else count), with_crc32=with_crc32
            )

    async def _copy_parts(
        self, wanted: RemoteObject, part_bytes: int, there: RemoteObject | None, *, keeps_etag: bool
    ) -> bool:
        """Copies with a multipart upload. With `keeps_etag`, aborts and returns False if the ETag would differ."""
        send = partial(self._send_parts, wanted, part_bytes, there, keeps_etag=keeps_etag)
        saved = self._uploads.get(self._get_upload_name(wanted.key))
        if await self._needs_checksums(wanted.key) and (saved is None or saved.has_checksums):
            try:
                return await send(with_crc32=True)
            except DwError as error:  # the server was tested only with a PUT
                if not may_refuse_checksums(error):
                    raise
        return await send(with_crc32=False)

    async def _send_parts(
        self, wanted: RemoteObject, part_bytes: int, there: RemoteObject | None, *, keeps_etag: bool, with_crc32: bool
    ) -> bool:
        spans = split_into_parts(wanted.size, part_bytes)
        numbers, hashes, verified = range(1, len(spans) + 1), dict[int, Hashes](), set[bool]()

        async def hash_part(number: int) -> Hashes:
            if number not in hashes:
                hashes[number] = await self._hash_source(wanted, spans[number - 1], with_crc32=with_crc32)
            return hashes[number]

        async def hash_all() -> list[Hashes]:
            await self._create_request_window().run(numbers, hash_part)
            return [hashes[number] for number in numbers]

        async def copy_part(number: int) -> None:
            async with self._open_source(wanted, spans[number - 1]) as reader:
                verified.add(reader.verifies)
                if number not in parts:
                    crc32 = hashes[number].crc32 if with_crc32 else ""
                    body = MeteredBody(reader, self._passing, lambda: hash_part(number), crc32)
                    parts[number] = await self._target.put_part(wanted.key, upload, number, body)

        is_marked = self._marking is Marking.FULL
        ahead = await hash_all() if with_crc32 or (is_marked and not keeps_etag) else []
        upload, parts = await self._resume_or_begin_upload(wanted, part_bytes, ahead)
        await self._create_request_window().run([number for number in numbers if number not in parts] or [1], copy_part)
        # Without `verified`, the source is another server. So the target is this cluster, whose ETags are MD5s.
        etags = [parts[number].etag for number in numbers]
        if keeps_etag and not ahead and composite_etag(etags) != wanted.etag:
            if not all(verified) or (is_marked and composite_etag([h.md5 for h in await hash_all()]) != wanted.etag):
                await self._abort(wanted.key, upload)
                return False
        elif not (keeps_etag or all(verified)) and etags != [part.md5 for part in await hash_all()]:
            await self._abort(wanted.key, upload)
            raise Corrupt("transfer.read_twice", f"two reads of {wanted.key!r} returned different data")
        for number in numbers if with_crc32 else ():
            checksum = Checksum(kind=ChecksumKind.CRC32, value=hashes[number].crc32)
            parts[number] = replace(parts[number], checksum=checksum)
        await self._complete(wanted.key, upload, [parts[number] for number in numbers], there)
        return True

    async def _complete(
        self, key: str, upload: str, parts: Sequence[CompletedPart], there: RemoteObject | None
    ) -> None:
        if there is not None and self._marking is Marking.FULL:
            await self._require_unedited(there)
        etag = await self._target.complete_upload(key, upload, parts, precondition=_build_precondition(there))
        del self._uploads[self._get_upload_name(key)]
        if self._needs_tags and not self._version:
            await self._ensure_tags(key, etag)

    async def _require_unedited(self, judged: RemoteObject) -> None:
        """Raises Conflict remote.changed if tags or headers were edited during an upload. No precondition sees that."""
        if (current := await self._target.find(judged.key)) is None:
            return
        before, after = judged.headers, current.headers
        if current.has_unread_tags or (judged.may_hide_tags and current.may_hide_tags):
            after = replace(after, tags=before.tags)
        elif current.may_hide_tags:
            after = replace(after, tags=await confirm_tags(self._target, current, before.tags))
        has_first_tags = current.has_unread_tags and not (judged.has_unread_tags or before.tags)
        if has_first_tags or compute_digests(before) != compute_digests(after):
            raise Conflict("remote.changed", f"{judged.key!r} was modified concurrently in the target")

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
        self, wanted: RemoteObject, part_bytes: int, hashes: Sequence[Hashes]
    ) -> tuple[str, dict[int, CompletedPart]]:
        """Resumes or starts an upload. Returns its id and the parts already uploaded.

        `hashes` are those of all parts, or empty if the copy is to have the source's ETag.
        """
        known = [composite_etag([part.md5 for part in hashes]) if hashes else wanted.etag]
        kind = ChecksumKind.CRC32 if hashes and hashes[0].crc32 else None
        if kind is not None:
            known.append(composite_checksum(kind, [part.crc32 for part in hashes]).value)
        contents = " ".join(dict.fromkeys((wanted.etag, *known)))
        saved = self._uploads.get(self._get_upload_name(wanted.key))
        if saved is not None and (saved.etag, saved.part_bytes) == (contents, part_bytes):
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
        headers = await self._build_headers(info, wanted, Fingerprint.of(*known, part_bytes=part_bytes))
        upload = await self._target.begin_upload(wanted.key, headers=headers, checksum_kind=kind)
        self._uploads[self._get_upload_name(wanted.key)] = OpenUpload(
            key=wanted.key, etag=contents, upload=upload, part_bytes=part_bytes, version=self._version
        )
        return upload, {}

    async def _abort(self, key: str, upload: str) -> None:
        await self._target.abort_upload(key, upload)
        _ = self._uploads.pop(self._get_upload_name(key), None)


def _build_precondition(there: RemoteObject | None) -> Precondition:
    return Precondition(if_none_match=("*",)) if there is None else Precondition(if_match=(there.etag,))
