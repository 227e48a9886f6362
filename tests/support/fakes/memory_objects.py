"""The object API in memory: what the gateway is tested against, and what the real one must agree with.

Everything is held in dictionaries of one event loop; no method awaits between reading and changing them, so each is
atomic. Times come from the clock given. Its buckets keep no versions: who tests those takes the real service
(`tests.support.fakes.object_node`).
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import Any

from dwd.base.clock import Clock
from dwd.base.errors import AlreadyExists, Conflict, InvalidArgument, NotFound, PermissionDenied
from dwd.base.policy import Policy
from dwd.base.replication import Rule
from dwd.objects.access.acl import AclSpec, Canned
from dwd.objects.access.actions import Action
from dwd.objects.access.ownership import Ownership
from dwd.objects.core.edits import TagHistory
from dwd.objects.core.encryption_options import (
    ENCRYPTION_OPTIONS,
    EncryptionOptions,
    encode_options,
)
from dwd.objects.core.names import NEW_KEY
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.encryption import NOT_ENCRYPTED, Encryption
from dwd.objects.upload_port import Body
from dwd.objects.values import (
    ANY_POLICY,
    NO_CLAIM,
    BucketInfo,
    Caller,
    Checksum,
    ChecksumKind,
    Claim,
    CompletedPart,
    CopySource,
    Deletion,
    ListPage,
    ListRequest,
    ObjectHeaders,
    ObjectInfo,
    PartInfo,
    PartPage,
    Precondition,
    UploadInfo,
    UploadPage,
    inherit_headers,
)
from tests.support.fakes.memory_rules import (
    MemoryReader,
    StoredObject,
    check_key,
    common_prefix,
    full,
    grouped,
    judge,
    key_of,
    md5,
    part_span,
    precondition_failed,
    resolve,
    shown,
    upload_checksum,
)
from tests.support.fakes.memory_rules import checksum as checksum_of

ANY = Precondition()


def no_lists(acl: AclSpec | None) -> None:
    """Buckets in memory belong wholly to their owners."""
    if acl is not None and acl.canned is not Canned.BUCKET_OWNER_FULL_CONTROL:
        raise InvalidArgument("objects.acl_not_supported", "The bucket does not allow ACLs")


def no_versions(version: str) -> None:
    if version not in {"", "null"}:
        raise NotFound("objects.no_such_version", "The specified version does not exist.")


PART_BYTES_MIN = 5 * 1024 * 1024


@dataclass(slots=True, kw_only=True)
class StoredUpload:
    info: UploadInfo
    headers: ObjectHeaders
    customer_key: bytes = b""
    parts: dict[int, tuple[PartInfo, bytes]] = field(default_factory=dict)


@dataclass(slots=True, kw_only=True)
class StoredBucket:
    info: BucketInfo
    objects: dict[str, StoredObject] = field(default_factory=dict)
    uploads: dict[str, StoredUpload] = field(default_factory=dict)
    documents: dict[str, bytes] = field(default_factory=dict)


class MemoryObjects:
    """Objects in memory."""

    def __init__(self, clock: Clock, *, part_bytes_min: int = PART_BYTES_MIN) -> None:
        self._clock = clock
        self._part_bytes_min = part_bytes_min
        self._buckets: dict[str, StoredBucket] = {}
        self._uploads_made = 0
        self._answered: dict[tuple[str, ...], tuple[object, Any]] = {}
        """What requests with idempotency keys asked for, and what they were answered."""

    async def create_bucket(
        self,
        caller: Caller,
        bucket: str,
        *,
        policy: Policy = ANY_POLICY,
        compression: int | None = None,
        encryption: Encryption | None = None,
        ownership: Ownership | None = None,
        acl: AclSpec | None = None,
        then: object = (),
        documents: Mapping[str, bytes] = frozendict(),
        deadline: float,
    ) -> BucketInfo:
        found = self._buckets.get(bucket)
        if found is not None:
            if found.info.owner == caller.user:
                raise AlreadyExists("objects.bucket_owned_by_you", "the bucket is yours already")
            raise AlreadyExists("objects.bucket_exists", "the bucket name is taken")
        info = BucketInfo(
            name=bucket,
            owner=caller.user,
            policy=policy,
            created_unix_ms=self._clock.unix_ms(),
            compression=compression or 0,
            encryption=encryption or NOT_ENCRYPTED,
        )
        self._buckets[bucket] = StoredBucket(info=info)
        self._buckets[bucket].documents.update(documents)
        return info

    async def set_bucket_at_rest(
        self,
        caller: Caller,
        bucket: str,
        *,
        compression: int | None = None,
        encryption: Encryption | None = None,
        to_default: bool = False,
        options: EncryptionOptions | None = None,
        deadline: float,
    ) -> BucketInfo:
        found = self._bucket(caller, bucket)
        if options is not None:
            found.documents[ENCRYPTION_OPTIONS] = encode_options(options)
        chosen = NOT_ENCRYPTED if to_default else encryption
        found.info = replace(
            found.info,
            compression=found.info.compression if compression is None else compression,
            encryption=found.info.encryption if chosen is None else chosen,
        )
        return found.info

    async def delete_bucket(self, caller: Caller, bucket: str, *, deadline: float) -> None:
        found = self._bucket(caller, bucket)
        if found.objects or found.uploads:
            raise Conflict("objects.bucket_not_empty", "the bucket is not empty")
        del self._buckets[bucket]

    async def destinations(self, caller: Caller, bucket: str, *, deadline: float) -> tuple[Rule, ...]:
        await self.bucket(caller, bucket, deadline=deadline)
        return ()

    async def set_destinations(self, caller: Caller, bucket: str, rules: tuple[Rule, ...], *, deadline: float) -> None:
        await self.bucket(caller, bucket, deadline=deadline)
        raise InvalidArgument("geo.no_federation", "this cluster is not part of a federation")

    def serving_url(self, bucket: str) -> str:
        return ""

    def expiry(self, info: ObjectInfo) -> None:
        """Nothing expires here."""

    async def bucket(
        self,
        caller: Caller,
        bucket: str,
        *,
        action: Action | None = Action.LIST_BUCKET,
        key: str | None = None,
        deadline: float,
    ) -> BucketInfo:
        return self._bucket(caller, bucket).info

    async def document(self, caller: Caller, bucket: str, kind: str, *, deadline: float) -> bytes:
        return self._bucket(caller, bucket).documents.get(kind, b"")

    async def read_document_time(self, bucket: str, kind: str, *, deadline: float) -> int:
        return 0

    def is_minio_compatible(self, bucket: str) -> bool:
        return False

    def stands_in_for_minio(self) -> bool:
        return False

    def known_document(self, bucket: str, kind: str) -> bytes:
        return self._buckets[bucket].documents.get(kind, b"") if bucket in self._buckets else b""

    async def set_document(
        self, caller: Caller, bucket: str, kind: str, document: bytes, *, replaces: bytes | None = None, deadline: float
    ) -> None:
        documents = self._bucket(caller, bucket).documents
        if replaces not in {None, documents.get(kind, b"")}:
            raise Conflict("meta.document_changed", "the document changed meanwhile")
        documents[kind] = document

    async def buckets(self, caller: Caller, *, deadline: float) -> tuple[BucketInfo, ...]:
        return await self.list_bucket_page(caller, deadline=deadline)

    async def list_bucket_page(
        self, caller: Caller, *, deadline: float, after: str = "", prefix: str = "", limit: int = 0
    ) -> tuple[BucketInfo, ...]:
        named = (one.info for name, one in sorted(self._buckets.items()) if name > after and name.startswith(prefix))
        return tuple(info for info in named if caller.admin or info.owner == caller.user)[: limit or None]

    async def put(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        body: Body,
        *,
        headers: ObjectHeaders,
        precondition: Precondition = ANY,
        encryption: Encryption | None = None,
        idempotency_key: str = "",
        acl: AclSpec | None = None,
        deadline: float,
    ) -> ObjectInfo:
        NEW_KEY.check(key)
        no_lists(acl)
        found = self._bucket(caller, bucket)
        data = b"".join([bytes(chunk) async for chunk in body.chunks()])
        name, request = (caller.user, idempotency_key, bucket, key), (data, headers, precondition)
        answered = self._recall(name, request)
        if answered is not None:
            return answered
        judge(precondition, found.objects.get(key))
        info = ObjectInfo(
            bucket=bucket,
            key=key,
            size=len(data),
            etag=md5(data),
            modified_unix_ms=self._clock.unix_ms(),
            headers=headers,
            checksum=body.checksum(),
            part_count=0,
            encryption=shown(encryption, found.info),
            replaced=key in found.objects,
        )
        found.objects[key] = StoredObject(
            info=replace(info, replaced=False), data=data, customer_key=key_of(encryption)
        )
        self._answered[name] = (request, info)
        return info

    def _recall(self, name: tuple[str, ...], request: object) -> Any:
        """The answer to an earlier request with this idempotency key."""
        known = self._answered.get(name) if name[1] else None
        if known is None:
            return None
        if known[0] != request:
            raise Conflict("objects.idempotency_key_reused", "the key was given to another request")
        return known[1]

    async def open(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        *,
        wanted: RangeRequest | None = None,
        part_number: int | None = None,
        customer_key: bytes = b"",
        version: str = "",
        deadline: float,
    ) -> MemoryReader:
        no_versions(version)
        stored = self._object(caller, bucket, key)
        check_key(stored, customer_key)
        if part_number is not None:
            return MemoryReader(stored, part_span(stored, part_number))
        return MemoryReader(stored, resolve(wanted, stored.info.size))

    async def head(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        *,
        customer_key: bytes = b"",
        version: str = "",
        action: Action = Action.GET_OBJECT,
        deadline: float,
    ) -> ObjectInfo:
        no_versions(version)
        stored = self._object(caller, bucket, key)
        check_key(stored, customer_key)
        return stored.info

    async def describe(self, caller: Caller, bucket: str, key: str, change: Any, **_: Any) -> ObjectInfo:
        stored = self._object(caller, bucket, key)
        info, now_ms = replace(stored.info, headers=change(stored.info.headers)), self._clock.unix_ms()
        if info.headers.tags != stored.info.headers.tags:
            earlier = (*info.tag_history.earlier, (now_ms, stored.info.headers.tags))
            info = replace(info, tag_history=TagHistory(now_ms if caller.user else 0, earlier))
        self._bucket(caller, bucket).objects[key] = replace(stored, info=info)
        return info

    async def delete(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        *,
        precondition: Precondition = ANY,
        idempotency_key: str = "",
        deadline: float,
    ) -> Deletion:
        objects = self._bucket(caller, bucket).objects
        name = (caller.user, idempotency_key, bucket, key)
        answered = self._recall(name, precondition)
        if answered is not None:
            return answered
        judge(precondition, objects.get(key))
        deletion = Deletion(existed=objects.pop(key, None) is not None)
        self._answered[name] = (precondition, deletion)
        return deletion

    async def copy(
        self,
        caller: Caller,
        source: CopySource,
        bucket: str,
        key: str,
        *,
        headers: Callable[[ObjectHeaders], ObjectHeaders] = inherit_headers,
        checksum: ChecksumKind | None = None,
        precondition: Precondition = ANY,
        encryption: Encryption | None = None,
        acl: AclSpec | None = None,
        deadline: float,
    ) -> ObjectInfo:
        NEW_KEY.check(key)
        no_lists(acl)
        target = self._bucket(caller, bucket)
        stored = self._source(caller, source)
        judge(precondition, target.objects.get(key))
        info = ObjectInfo(
            bucket=bucket,
            key=key,
            size=stored.info.size,
            etag=md5(stored.data),
            modified_unix_ms=self._clock.unix_ms(),
            headers=headers(stored.info.headers),
            checksum=checksum_of(checksum, stored.data) if checksum is not None else full(stored.info.checksum),
            part_count=0,
            encryption=shown(encryption, target.info),
        )
        target.objects[key] = StoredObject(info=info, data=stored.data, customer_key=key_of(encryption))
        return info

    async def list(self, caller: Caller, request: ListRequest, *, deadline: float) -> ListPage:
        stored = self._bucket(caller, request.bucket).objects
        objects: list[ObjectInfo] = []
        prefixes: list[str] = []
        after = request.after
        for key, common in grouped(stored, request.prefix, request.delimiter, request.after):
            if len(objects) + len(prefixes) == request.limit:
                return ListPage(objects=tuple(objects), prefixes=tuple(prefixes), truncated=True, next_after=after)
            if common:
                prefixes.append(key)
            else:
                objects.append(stored[key].info)
            after = key
        return ListPage(objects=tuple(objects), prefixes=tuple(prefixes), truncated=False, next_after="")

    async def list_versions(self, caller: Caller, request: object, *, deadline: float) -> None:
        raise InvalidArgument("s3.not_implemented", "this store keeps no versions")

    async def create_upload(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        *,
        headers: ObjectHeaders,
        checksum_kind: ChecksumKind | None,
        checksum_composite: bool = True,
        encryption: Encryption | None = None,
        acl: AclSpec | None = None,
        deadline: float,
    ) -> UploadInfo:
        NEW_KEY.check(key)
        no_lists(acl)
        found = self._bucket(caller, bucket)
        self._uploads_made += 1
        info = UploadInfo(
            upload_id=f"upload-{self._uploads_made:08}",
            bucket=bucket,
            key=key,
            initiated_unix_ms=self._clock.unix_ms(),
            checksum_kind=checksum_kind,
            checksum_composite=checksum_composite,
            encryption=shown(encryption, found.info),
            owner=found.info.owner,
            initiator=caller.user,
        )
        found.uploads[info.upload_id] = StoredUpload(info=info, headers=headers, customer_key=key_of(encryption))
        return info

    async def put_part(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        upload_id: str,
        number: int,
        body: Body,
        *,
        encryption: Encryption | None = None,
        deadline: float,
    ) -> PartInfo:
        upload = self._upload(caller, bucket, key, upload_id)
        check_key(upload, key_of(encryption))
        if encryption is not None and replace(encryption, customer_key=b"") != upload.info.encryption:
            raise InvalidArgument("objects.part_encryption", "a part is encrypted as its upload is")
        data = b"".join([bytes(chunk) async for chunk in body.chunks()])
        return self._keep_part(self._upload(caller, bucket, key, upload_id), number, data, body.checksum())

    async def copy_part(
        self,
        caller: Caller,
        source: CopySource,
        wanted: RangeRequest | None,
        bucket: str,
        key: str,
        upload_id: str,
        number: int,
        *,
        customer_key: bytes = b"",
        deadline: float,
    ) -> PartInfo:
        upload = self._upload(caller, bucket, key, upload_id)
        check_key(upload, customer_key)
        stored = self._source(caller, source)
        span = resolve(wanted, stored.info.size)
        if wanted is not None and (wanted.last or 0) >= stored.info.size:
            raise InvalidArgument("objects.range_not_satisfiable", "the range ends behind the source")
        return self._keep_part(upload, number, stored.data[span.start : span.end], None)

    async def complete_upload(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        upload_id: str,
        parts: tuple[CompletedPart, ...],
        *,
        claim: Claim = NO_CLAIM,
        precondition: Precondition = ANY,
        deadline: float,
    ) -> ObjectInfo:
        upload = self._upload(caller, bucket, key, upload_id)
        found = self._buckets[bucket]
        chosen = self._chosen(upload, parts)
        judge(precondition, found.objects.get(key))
        data = b"".join(bytes_of for _, bytes_of in chosen)
        ends: list[int] = []
        for part, _ in chosen:
            ends.append((ends[-1] if ends else 0) + part.size)
        computed = upload_checksum(upload.info, chosen, data)
        if claim.checksum is not None and computed != claim.checksum:
            raise InvalidArgument("objects.checksum_mismatch", "the checksum of the whole object does not match")
        if claim.size not in {None, len(data)}:
            raise InvalidArgument("objects.size_mismatch", "the size of the whole object does not match")
        digests = b"".join(bytes.fromhex(part.etag) for part, _ in chosen)
        info = ObjectInfo(
            bucket=bucket,
            key=key,
            size=len(data),
            etag=f"{md5(digests)}-{len(chosen)}",
            modified_unix_ms=self._clock.unix_ms(),
            headers=upload.headers,
            checksum=computed,
            part_count=len(chosen),
            encryption=upload.info.encryption,
        )
        found.objects[key] = StoredObject(info=info, data=data, part_ends=tuple(ends), customer_key=upload.customer_key)
        del found.uploads[upload_id]
        return info

    async def abort_upload(self, caller: Caller, bucket: str, key: str, upload_id: str, *, deadline: float) -> None:
        self._upload(caller, bucket, key, upload_id)
        del self._buckets[bucket].uploads[upload_id]

    async def list_parts(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        upload_id: str,
        *,
        after: int = 0,
        limit: int = 1_000,
        customer_key: bytes = b"",
        deadline: float,
    ) -> PartPage:
        upload = self._upload(caller, bucket, key, upload_id)
        parts = [part for number, (part, _) in sorted(upload.parts.items()) if number > after]
        return PartPage(upload=upload.info, parts=tuple(parts[:limit]), truncated=len(parts) > limit)

    async def list_uploads(
        self,
        caller: Caller,
        bucket: str,
        *,
        prefix: str = "",
        delimiter: str = "",
        after_key: str = "",
        after_upload: str = "",
        limit: int = 1_000,
        deadline: float,
    ) -> UploadPage:
        stored = self._bucket(caller, bucket).uploads.values()
        uploads = sorted((one.info for one in stored), key=lambda one: (one.key.encode(), one.upload_id))
        found: list[UploadInfo] = []
        prefixes: list[str] = []
        for one in uploads:
            if not one.key.startswith(prefix):
                continue
            common = common_prefix(one.key, prefix, delimiter)
            position = common or one.key
            if position.encode() < after_key.encode():
                continue
            if position == after_key and (common or not after_upload or one.upload_id <= after_upload):
                continue
            if common and common in prefixes:
                continue
            if len(found) + len(prefixes) == limit:
                return UploadPage(uploads=tuple(found), prefixes=tuple(prefixes), truncated=True)
            if common:
                prefixes.append(common)
            else:
                found.append(one)
        return UploadPage(uploads=tuple(found), prefixes=tuple(prefixes), truncated=False)

    def _bucket(self, caller: Caller, bucket: str) -> StoredBucket:
        found = self._buckets.get(bucket)
        if found is None:
            raise NotFound("objects.no_such_bucket", "The specified bucket does not exist", bucket=bucket)
        if not caller.admin and found.info.owner != caller.user:
            raise PermissionDenied("objects.not_owner", "the bucket belongs to another user")
        return found

    def _object(self, caller: Caller, bucket: str, key: str) -> StoredObject:
        stored = self._bucket(caller, bucket).objects.get(key)
        if stored is None:
            raise NotFound("objects.no_such_key", "The specified key does not exist.", key=key)
        return stored

    def _upload(self, caller: Caller, bucket: str, key: str, upload_id: str) -> StoredUpload:
        upload = self._bucket(caller, bucket).uploads.get(upload_id)
        if upload is None or upload.info.key != key:
            raise NotFound("objects.no_such_upload", "The specified upload does not exist.")
        return upload

    def _source(self, caller: Caller, source: CopySource) -> StoredObject:
        stored = self._object(caller, source.bucket, source.key)
        check_key(stored, source.customer_key)
        wanted, seconds = source.precondition, stored.info.modified_unix_ms // 1_000
        since, until = source.modified_since_unix_ms, source.unmodified_since_unix_ms
        if wanted.if_match:
            judge(Precondition(if_match=wanted.if_match), stored)
        elif until is not None and seconds > until // 1_000:
            raise precondition_failed()
        if wanted.if_none_match:
            judge(Precondition(if_none_match=wanted.if_none_match), stored)
        elif since is not None and seconds <= since // 1_000:
            raise precondition_failed()
        return stored

    def _keep_part(self, upload: StoredUpload, number: int, data: bytes, checksum: Checksum | None) -> PartInfo:
        kind = upload.info.checksum_kind
        if kind is not None and checksum is None:
            checksum = checksum_of(kind, data)
        part = PartInfo(
            number=number,
            size=len(data),
            etag=md5(data),
            modified_unix_ms=self._clock.unix_ms(),
            checksum=checksum,
            encryption=upload.info.encryption,
        )
        upload.parts[number] = (part, data)
        return part

    def _chosen(self, upload: StoredUpload, parts: tuple[CompletedPart, ...]) -> Sequence[tuple[PartInfo, bytes]]:
        if any(left.number >= right.number for left, right in pairwise(parts)):
            raise InvalidArgument("objects.invalid_part_order", "The list of parts was not in ascending order.")
        chosen = []
        for one in parts:
            part = upload.parts.get(one.number)
            if part is None or part[0].etag != one.etag:
                raise InvalidArgument("objects.invalid_part", "One or more of the parts could not be found.")
            if one.checksum is not None and one.checksum != part[0].checksum:
                raise InvalidArgument("objects.invalid_part", "One or more of the parts could not be found.")
            chosen.append(part)
        if any(part.size < self._part_bytes_min for part, _ in chosen[:-1]):
            raise InvalidArgument("objects.part_too_small", "Your proposed upload is smaller than the minimum allowed")
        return chosen
