"""Applies the commands that create, complete and abort multipart uploads, and that store or copy their parts."""

import re
from collections.abc import Sequence

from dwd.base.errors import AlreadyExists, Busy, Conflict, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.limits import BLOCKS_PER_ROW_MAX, OBJECT_BYTES_MAX
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import (
    blocks,
    classes,
    completed_uploads,
    drain,
    extents,
    imports,
    lists,
    objects,
    part_checksums,
    put,
    quotas,
    read_objects,
    versions,
)
from dwd.meta.core.shard.commands import (
    INLINE_BLOCKS_MAX,
    PART_BYTES_MIN,
    PARTS_MAX,
    AbortUpload,
    ChosenPart,
    CompleteUpload,
    CreateUpload,
    PutPart,
    SharePart,
)
from dwd.meta.core.shard.queries import FindCompleted, GetObject
from dwd.meta.core.shard.replication import reservations
from dwd.meta.core.shard.rows import CompletedRow
from dwd.meta.core.shard.state import Shard, check_key_envelope, check_metadata
from dwd.meta.core.tx import At

UPLOADS_PER_KEY_MAX = 1_000
_UPLOAD_ID = re.compile(r"[0-9a-f]{32}")


@frozen
class _Upload:
    headers: bytes
    sealing: bytes


def _find(shard: Shard, bucket: str, key: bytes, upload: str) -> _Upload | None:
    row = shard.tx.row(
        "SELECT headers, sealing FROM uploads WHERE bucket = ? AND key = ? AND upload = ?", (bucket, key, upload)
    )
    return None if row is None else _Upload(headers=row[0], sealing=row[1])


def _require_upload(shard: Shard, bucket: str, key: bytes, upload: str) -> _Upload:
    state = _find(shard, bucket, key, upload)
    if state is None:
        raise NotFound("objects.no_such_upload", "the upload does not exist; it may have been completed or aborted")
    return state


def create_upload(shard: Shard, command: CreateUpload, at: At) -> Receipt:
    key = command.key.encode()
    shard.check_local_write(command.bucket, key, command.bucket_epoch)
    check_metadata(size=0, etag="", headers=command.headers, checksum=command.checksum)
    check_key_envelope(command.sealing)
    if _UPLOAD_ID.fullmatch(command.upload) is None:
        raise InvalidArgument("meta.upload_id", "an upload id has 32 lower-case hex digits")
    taken = shard.tx.row("SELECT 1 FROM parts WHERE upload = ? LIMIT 1", (command.upload,))
    if taken is not None or _find(shard, command.bucket, key, command.upload) is not None:
        raise AlreadyExists("meta.upload_exists", "the upload id is taken")
    row = shard.tx.row("SELECT count(*) FROM uploads WHERE bucket = ? AND key = ?", (command.bucket, key))
    if row is not None and row[0] >= UPLOADS_PER_KEY_MAX:
        raise Busy("meta.uploads_per_key", f"a key may have {UPLOADS_PER_KEY_MAX} uploads at a time")

    shard.tx.run(
        "INSERT INTO uploads VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
        (command.bucket, key, command.upload, at.stamp, at.stamp, command.headers, command.checksum, command.sealing),
    )
    shard.add_usage(command.bucket, uploads=1)
    return Receipt(index=at.index, stamp=at.stamp)


def put_part(shard: Shard, command: PutPart, at: At) -> Receipt:
    key = command.key.encode()
    shard.check_local_write(command.bucket, key, command.bucket_epoch)
    check_metadata(size=command.size, etag=command.etag, headers=b"", checksum=command.checksum)
    check_key_envelope(b"", command.salt)
    _check_part_number(command.number)
    if len(command.blocks) > INLINE_BLOCKS_MAX:
        raise InvalidArgument("meta.object_too_large", f"more than {INLINE_BLOCKS_MAX} blocks must be staged")
    _require_upload(shard, command.bucket, key, command.upload)
    staged = lists.find_or_start_list(shard, command.staged, command.bucket, key)
    blocks.check_new(shard, command.blocks, at)
    classes.check(shard.tx, command.storage_class)
    length = staged.length + sum(b.plain_length for b in command.blocks)
    if length != command.size:
        raise InvalidArgument("meta.length", f"the blocks hold {length} bytes, the part says {command.size}")

    lists.append(shard, staged, command.blocks, at, hold=True, salt=command.salt, storage_class=command.storage_class)
    return _replace_part(shard, command, command.checksum, at)


def copy_part_by_reference(shard: Shard, command: SharePart, at: At) -> Receipt:
    """Creates an upload's part from a range of an existing object, by sharing that object's blocks."""
    key = command.key.encode()
    shard.check_local_write(command.bucket, key, command.bucket_epoch)
    check_metadata(size=command.size, etag=command.etag, headers=b"", checksum="")
    _check_part_number(command.number)
    upload = _require_upload(shard, command.bucket, key, command.upload)
    staged = lists.find_or_start_list(shard, command.staged, command.bucket, key)
    if upload.sealing or not staged.new:
        raise InvalidArgument("meta.not_shareable", "extents are shared into a new list of an upload without a seal")
    shared = _read_source_extents(shard, command)

    lists.write_shared_list(shard, staged, shared, command.size, at)
    return _replace_part(shard, command, "", at)


def _read_source_extents(shard: Shard, command: SharePart) -> list[extents.Extent]:
    """Returns the extents (byte ranges of blocks) that cover the copied range of the source object.

    Raises Conflict if the source has changed or is in another shard, and InvalidArgument if the range cannot be shared.
    """
    shard.require_key_in_shard(command.bucket, command.source_key.encode())
    first, end = command.offset, command.offset + command.size
    query = GetObject(
        bucket=command.bucket,
        key=command.source_key,
        version=command.source_version,
        offset=first,
        length=command.size,
        limit=BLOCKS_PER_ROW_MAX,
    )
    source = read_objects.get(shard.tx, query)
    if source.object is None or source.object.changed != command.source_seen:
        raise Conflict("meta.source_changed", "the source of the copy changed meanwhile")
    if source.object.sealing or not source.blocks or not 0 <= first < end <= source.blocks[-1].end:
        raise InvalidArgument(
            "meta.not_shareable",
            "the range is not one row of extents without a seal; put it anew",  # stored text
        )
    shared = []
    for placed in source.blocks:
        stored, skipped = placed.content, max(0, first - placed.offset)
        length = min(end, placed.end) - placed.offset - skipped
        name = stored.block if placed.member or placed.foreign else blocks.read_original_id(shard, stored.block)
        shared.append(extents.Extent(name, placed.start + skipped, 0 if length == stored.plain_length else length))
    return shared


def _check_part_number(number: int) -> None:
    if not 1 <= number <= PARTS_MAX:
        raise InvalidArgument("objects.invalid_part_number", f"a part number is between 1 and {PARTS_MAX}")


def _replace_part(shard: Shard, command: PutPart | SharePart, checksum: str, at: At) -> Receipt:
    """Stores the command's block list as the part, and queues any previous list for deletion."""
    old = shard.tx.row("SELECT list FROM parts WHERE upload = ? AND number = ?", (command.upload, command.number))
    if old is not None:
        drain.queue_cleanup(shard, drain.DrainKind.LIST, old[0])
    shard.tx.run(
        "INSERT OR REPLACE INTO parts VALUES (?, ?, ?, ?, ?, ?, ?)",
        (command.upload, command.number, command.size, command.etag, checksum, at.stamp, command.staged),
    )
    shard.tx.run(
        "UPDATE uploads SET touched = ? WHERE bucket = ? AND key = ? AND upload = ?",
        (at.stamp, command.bucket, command.key.encode(), command.upload),
    )
    return Receipt(index=at.index, stamp=at.stamp, existed=old is not None, size=command.size)


def complete_upload(shard: Shard, command: CompleteUpload, at: At) -> Receipt:
    """Creates the object from the chosen parts, and queues the part rows for deletion. It is idempotent."""
    key = command.key.encode()
    shard.check_local_write(command.bucket, key, command.bucket_epoch)
    upload = _find(shard, command.bucket, key, command.upload)
    old = objects.find(shard.tx, command.bucket, key)
    versions.check(shard, command.versioning, command.lock)
    if upload is None:
        return _find_retry_receipt(shard, command, old, at)
    chosen, others = _select_parts(shard, command.upload, command.parts)
    size = sum(part[2] for part in chosen)
    if size > OBJECT_BYTES_MAX:
        raise InvalidArgument("objects.too_large", f"an object has at most {OBJECT_BYTES_MAX} bytes", size=size)
    check_metadata(size=size, etag=command.etag, headers=upload.headers, checksum=command.checksum)
    objects.check_precondition(command.precondition, old)
    reservations.check(shard, command.bucket, command.key, command.reservation)
    imports.check(shard, command, at)
    quotas.check(shard, command.bucket, key, size, old, command.versioning, command.room)

    manifest = lists.make_manifest(shard, chosen)
    part_checksums.store_checksums(shard.tx, manifest, [part.checksum for part in command.parts])
    shard.tx.run(
        "DELETE FROM uploads WHERE bucket = ? AND key = ? AND upload = ?", (command.bucket, key, command.upload)
    )
    shard.add_usage(command.bucket, uploads=-1)
    for unused_list in others:
        drain.queue_cleanup(shard, drain.DrainKind.LIST, unused_list)
    drain.queue_cleanup(shard, drain.DrainKind.PARTS, command.upload)
    new = objects.NewObject(
        size=size,
        etag=command.etag,
        headers=upload.headers,
        checksum=command.checksum,
        part_count=len(chosen),
        manifest=manifest,
        sealing=upload.sealing,
    )
    name = put.store_object(shard, command, new, old, at)
    completed_uploads.record_completion(
        shard,
        CompletedRow(
            upload=command.upload,
            bucket=command.bucket,
            key=command.key,
            etag=command.etag,
            checksum=command.checksum,
            size=size,
            version=name,
            stamp=at.stamp,
        ),
    )
    return Receipt(index=at.index, stamp=at.stamp, existed=old is not None, size=size, count=name)


def _find_retry_receipt(shard: Shard, command: CompleteUpload, old: objects.Present | None, at: At) -> Receipt:
    """Returns the receipt for a retried completion. Raises NotFound if nothing shows that the upload was completed."""
    query = FindCompleted(bucket=command.bucket, key=command.key, upload=command.upload)
    receipt = completed_uploads.find_retry_receipt(shard, query, command.etag, at)
    if receipt is not None:
        return receipt
    if old is not None and old.etag == command.etag and old.part_count == len(command.parts):
        return Receipt(index=at.index, stamp=at.stamp, existed=True, size=old.size)
    raise NotFound("objects.no_such_upload", "the upload does not exist; it may have been completed or aborted")


def _select_parts(
    shard: Shard, upload: str, parts: Sequence[ChosenPart]
) -> tuple[list[tuple[int, int, int]], list[int]]:
    """Returns (number, list ID, size) of each chosen part, and the list IDs of the parts that were not chosen.

    Raises InvalidArgument for a bad number or order of parts, or for a part that is missing, different or too small.
    """
    if not 1 <= len(parts) <= PARTS_MAX:
        raise InvalidArgument("objects.invalid_part", f"an upload is completed with 1 to {PARTS_MAX} parts")
    present = {
        number: (size, etag, checksum, target)
        for number, size, etag, checksum, target in shard.tx.rows(
            "SELECT number, size, etag, checksum, list FROM parts WHERE upload = ?", (upload,)
        )
    }
    chosen: list[tuple[int, int, int]] = []
    before = 0
    for part in parts:
        if part.number <= before:
            raise InvalidArgument("objects.invalid_part_order", "parts must come in ascending order", part=part.number)
        before = part.number
        stored = present.pop(part.number, None)
        if stored is None or stored[1] != part.etag or (part.checksum and stored[2] != part.checksum):
            raise InvalidArgument(
                "objects.invalid_part", f"part {part.number} is not there or is not the one named", part=part.number
            )
        chosen.append((part.number, stored[3], stored[0]))
    for number, _, size in chosen[:-1]:
        if size < PART_BYTES_MIN:
            raise InvalidArgument(
                "objects.part_too_small",
                f"part {number} has {size} bytes, less than {PART_BYTES_MIN}",
                part=number,
                size=size,
                size_min=PART_BYTES_MIN,
            )
    return chosen, [stored[3] for _, stored in sorted(present.items())]


def abort_upload(shard: Shard, command: AbortUpload, at: At) -> Receipt:
    key = command.key.encode()
    _require_upload(shard, command.bucket, key, command.upload)
    drain.discard_upload(shard, command.bucket, key, command.upload)
    return Receipt(index=at.index, stamp=at.stamp)
