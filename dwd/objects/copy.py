"""Copies objects and parts.

A copy can share the blocks of its source only if both have the same bucket, metadata shard, encryption and storage
class. For small objects, and whenever blocks cannot be shared, the data is written again.

A copied part can refer to byte ranges of its source's blocks, so that no byte is written (ADR 0053).
"""

import asyncio
import hashlib
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import replace

from dwd.base.errors import Conflict, InvalidArgument, Unavailable
from dwd.base.ids import stamp_ms
from dwd.base.writers import add_writer
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard import commands
from dwd.meta.core.shard.commands import SharePart
from dwd.meta.core.shard.resharding.commands import KEY_ELSEWHERE
from dwd.objects.access.acl import AclSpec
from dwd.objects.access.actions import Action
from dwd.objects.at_rest import bucket_encryption
from dwd.objects.attribution import identify_writer
from dwd.objects.authorisation import load_bucket_access
from dwd.objects.checksum_support import with_checksum
from dwd.objects.conditional import propose_write, shard_precondition
from dwd.objects.consistency import begin_write, end_write
from dwd.objects.content_checks import require_same_rules, validate_copy
from dwd.objects.context import Context, lock_for, propose
from dwd.objects.core.headers import decode_headers, encode_without_writer
from dwd.objects.core.names import NEW_KEY, version_name
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.multipart import prepare_part_upload, put_part
from dwd.objects.new_objects import authorize_new_object
from dwd.objects.ports import ObjectReader
from dwd.objects.put import put
from dwd.objects.read import Reader, open_object
from dwd.objects.regions_port import BORROWED
from dwd.objects.values import (
    NO_CONDITION,
    Caller,
    Checksum,
    ChecksumKind,
    CopySource,
    ObjectHeaders,
    ObjectInfo,
    PartInfo,
    Precondition,
    inherit_headers,
)
from dwd.objects.write_screen import screen_new_object
from dwd.runtime.files import Buffer

COPY_BYTES_MAX = 5 * 1024**3
"""The largest object that S3 allows in a single copy request. Larger objects are copied part by part."""
KEPT_PER_BYTE_MAX = 3
"""Limits block sharing: the source blocks may be at most this many times the size of the copied part.

Sharing prevents whole blocks from being freed. A part that uses only a little of its blocks is copied instead.
"""


class ReaderBody:
    """Adapts an object reader for use as the body of an upload."""

    def __init__(self, reader: ObjectReader, checksum: Checksum | None) -> None:
        self._reader = reader
        self._checksum = checksum

    @property
    def length(self) -> int | None:
        return self._reader.range.end - self._reader.range.start

    def chunks(self) -> AsyncGenerator[Buffer]:
        return self._reader.chunks()

    def checksum(self) -> Checksum | None:
        return self._checksum


async def copy(
    context: Context,
    caller: Caller,
    source: CopySource,
    bucket: str,
    key: str,
    *,
    headers: Callable[[ObjectHeaders], ObjectHeaders] = inherit_headers,
    checksum: ChecksumKind | None = None,
    precondition: Precondition = NO_CONDITION,
    encryption: Encryption | None = None,
    acl: AclSpec | None = None,
    deadline: float,
) -> ObjectInfo:
    """Copies an object.

    The copy keeps the source's checksum algorithm by default. If a new checksum must be computed, the data is written
    again. Raises NotFound objects.no_such_key, Conflict objects.precondition_failed or InvalidArgument
    objects.too_large. An invalid key also raises InvalidArgument.
    """
    NEW_KEY.check(key)
    reader = await open_object(
        context,
        caller,
        source.bucket,
        source.key,
        customer_key=source.customer_key,
        version=source.version,
        copied=True,
        deadline=deadline,
    )
    check_source_preconditions(source, reader.info)
    if reader.info.size > COPY_BYTES_MAX:
        raise InvalidArgument("objects.too_large", "a single copy is limited to 5 GiB", hint="use a multipart copy")
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    row, new_headers = access.row, headers(reader.info.headers)
    access.require(Action.PUT_OBJECT, key)
    must_inspect = await validate_copy(context, row, key, new_headers, reader.info.size, deadline=deadline)
    kind, reusable = _plan_checksum(reader.info.checksum, checksum)
    # A copy onto itself with the same headers is meant to re-encrypt the object.
    onto_itself = (source.bucket, source.key) == (bucket, key) and _has_same_headers(new_headers, reader.info.headers)
    alike = (checksum is None or reusable) and new_headers.storage_class == reader.info.headers.storage_class
    if alike and not (must_inspect or onto_itself) and _is_shareable(context, source, row, key, reader, encryption):
        admitted = await authorize_new_object(context, access, key, new_headers, acl, encryption, deadline=deadline)
        if shared := await _share(context, caller, row, key, source, reader, admitted, precondition, deadline=deadline):
            return shared
    body = ReaderBody(reader, reusable) if reusable else with_checksum(context, ReaderBody(reader, None), kind)
    return await put(
        context,
        caller,
        bucket,
        key,
        body,
        headers=new_headers,
        precondition=precondition,
        encryption=encryption,
        acl=acl,
        deadline=deadline,
    )


async def copy_part(
    context: Context,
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
    """Copies an object, or a range of it, into a part. Raises as `copy` and `put_part` do."""
    reader = await open_object(
        context,
        caller,
        source.bucket,
        source.key,
        wanted=wanted,
        customer_key=source.customer_key,
        version=source.version,
        copied=True,
        deadline=deadline,
    )
    check_source_preconditions(source, reader.info)
    check_range_in_bounds(wanted, reader.info.size)
    if reader.range.end - reader.range.start > COPY_BYTES_MAX:
        raise InvalidArgument("objects.too_large", "a part can be at most 5 GiB")
    if not customer_key and can_share_blocks(context, reader, bucket, key):
        shared = await share_part(context, caller, reader, key, upload_id, number, deadline=deadline)
        if shared is not None:
            return shared
    body = ReaderBody(reader, None)
    encryption = Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=customer_key) if customer_key else None
    return await put_part(
        context, caller, bucket, key, upload_id, number, body, encryption=encryption, deadline=deadline
    )


def check_range_in_bounds(wanted: RangeRequest | None, size: int) -> None:
    """Raises InvalidArgument objects.range_not_satisfiable if the range ends past the source object's `size`."""
    if wanted is not None and wanted.last is not None and wanted.last >= size:
        raise InvalidArgument(
            "objects.range_not_satisfiable",
            f"the range extends past the end of the source object ({size} bytes)",
            size=size,
        )


def check_source_preconditions(source: CopySource, info: ObjectInfo) -> None:
    """Raises Conflict objects.precondition_failed if the source fails a condition. Dates use whole seconds."""
    condition, modified = source.precondition, info.modified_unix_ms // 1000
    since, until = source.modified_since_unix_ms, source.unmodified_since_unix_ms
    failed = bool(condition.if_match) and not {"*", info.etag} & set(condition.if_match)
    failed |= bool({"*", info.etag} & set(condition.if_none_match))
    failed |= since is not None and not condition.if_none_match and modified <= since // 1000
    failed |= until is not None and not condition.if_match and modified > until // 1000
    if failed:
        raise Conflict("objects.precondition_failed", f"{info.bucket}/{info.key} does not meet the copy preconditions")


def can_share_blocks(context: Context, source: Reader, bucket: str, key: str) -> bool:
    """Returns whether a part of an upload to `key` can reuse the source range's blocks instead of copying them."""
    info, view = source.info, context.meta.view
    shared_bytes = sum(placed.content.plain_length for placed in source.extents)
    return (
        0 < shared_bytes <= KEPT_PER_BYTE_MAX * (source.range.end - source.range.start)
        and not (source.encryption_metadata or info.headers.storage_class)
        and info.bucket == bucket
        and view.group_of(bucket, info.key) == view.group_of(bucket, key)
    )


async def share_part(
    context: Context, caller: Caller, source: Reader, key: str, upload_id: str, number: int, *, deadline: float
) -> PartInfo | None:
    """Creates a part that shares the blocks of a range that passed `can_share_blocks`. Raises as `put_part` does.

    Returns None if the bytes must be copied instead, which happens in these cases:
    * The upload is encrypted, is scanned for sensitive data, or has a storage class or checksum.
    * The source has changed, or is now in another shard.
    """
    row, upload = await prepare_part_upload(
        context, caller, source.info.bucket, key, upload_id, number, deadline=deadline
    )
    headers = decode_headers(upload.headers)
    if upload.sealing or upload.checksum or headers.storage_class or screen_new_object(context, row.name, key, headers):
        return None
    size = source.range.end - source.range.start
    await context.quotas.require_room_for_part(row, size, deadline=deadline)
    etag = await _compute_etag(context, source)
    try:
        receipt = await propose(
            context,
            row,
            lambda now: SharePart(
                bucket=row.name,
                key=key,
                bucket_epoch=now.epoch,
                upload=upload_id,
                number=number,
                size=size,
                etag=etag,
                staged=context.meta.random_id(),
                source_key=source.info.key,
                source_version=source.version,
                source_seen=source.changed_index,
                offset=source.range.start,
            ),
            deadline=deadline,
        )
    except (Conflict, Unavailable) as error:
        if error.code not in {"meta.source_changed", KEY_ELSEWHERE}:
            raise
        return None
    return PartInfo(number=number, size=size, etag=etag, modified_unix_ms=stamp_ms(receipt.stamp), checksum=None)


def _has_same_headers(wanted: ObjectHeaders, source: ObjectHeaders) -> bool:
    """Returns whether a copy changes no header, apart from those of its encryption."""
    return replace(wanted, kms=None) == inherit_headers(source)


def _plan_checksum(
    existing: Checksum | None, requested: ChecksumKind | None
) -> tuple[ChecksumKind | None, Checksum | None]:
    """Returns the copy's checksum algorithm, and the source's checksum if the copy can reuse it."""
    if existing is None or requested not in {None, existing.kind}:
        return requested, None
    return existing.kind, None if existing.composite else existing


def _is_shareable(
    context: Context, source: CopySource, row: BucketRow, key: str, reader: Reader, wanted: Encryption | None
) -> bool:
    """Returns whether the copy can share the source's blocks.

    Source and copy must have the same bucket, shard (ADR 0012) and encryption.
    """
    view, info = context.meta.view, reader.info
    target = bucket_encryption(row) if wanted is None else wanted
    if target != info.encryption or target.mode is EncryptionMode.CUSTOMER_KEY:
        return False
    return (
        info.size > context.inline_bytes_max
        and reader.changed_index != BORROWED
        and source.bucket == row.name
        and view.group_of(source.bucket, source.key) == view.group_of(row.name, key)
    )


async def _share(
    context: Context,
    caller: Caller,
    row: BucketRow,
    key: str,
    source: CopySource,
    reader: Reader,
    headers: ObjectHeaders,
    precondition: Precondition,
    *,
    deadline: float,
) -> ObjectInfo | None:
    """Commits a copy that shares the source's blocks. Returns None if a shard split has separated the two keys."""
    encoded = encode_without_writer(headers)
    condition, info = shard_precondition(precondition), reader.info
    sealing = reader.unsealer.build_copy_envelope(key)
    majority = await begin_write(context, caller, row, key, blind=precondition == NO_CONDITION, deadline=deadline)
    try:
        receipt = await propose_write(
            context,
            row,
            key,
            precondition,
            lambda now: commands.CopyInsideShard(
                bucket=row.name,
                key=key,
                bucket_epoch=require_same_rules(row, now).epoch,
                source_bucket=source.bucket,
                source_key=source.key,
                source_etag=info.etag,
                headers=add_writer(encoded, identify_writer(caller)),
                precondition=condition,
                sealing=sealing,
                source_sealing=reader.encryption_metadata,
                source_version=reader.version,
                source_seen=reader.changed_index,
                versioning=now.versioning,
                lock=lock_for(context, now, key, headers),
            ),
            deadline=deadline,
        )
    except Conflict as error:
        if error.code != KEY_ELSEWHERE:
            raise
        return None
    await end_write(majority, receipt.version_id)
    return replace(
        info,
        bucket=row.name,
        key=key,
        headers=headers,
        modified_unix_ms=stamp_ms(receipt.stamp),
        version=version_name(receipt.version_id),
    )


async def _compute_etag(context: Context, source: Reader) -> str:
    """Reads the source range and returns its MD5, which clients expect as the part's ETag."""
    md5, loop = hashlib.md5(usedforsecurity=False), asyncio.get_running_loop()
    async with aclosing(source.chunks()) as chunks:
        async for chunk in chunks:
            await loop.run_in_executor(context.hashing, md5.update, chunk)
    return md5.hexdigest()
