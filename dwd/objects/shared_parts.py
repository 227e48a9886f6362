"""Parts that are copied without writing a byte: they name extents of the blocks of their source (ADR 0053)."""

from __future__ import annotations

import asyncio
import hashlib
from contextlib import aclosing

from dwd.base.errors import Conflict, Unavailable
from dwd.base.ids import CONTROL_GROUP, stamp_ms
from dwd.meta.core.shard import extents
from dwd.meta.core.shard.commands import SharePart
from dwd.meta.core.shard.resharding.commands import KEY_ELSEWHERE
from dwd.objects.context import Context, propose
from dwd.objects.core.headers import decode_headers
from dwd.objects.multipart import upload_for_part
from dwd.objects.read import Reader
from dwd.objects.values import Caller, PartInfo
from dwd.objects.write_screen import is_screened

KEPT_PER_BYTE_MAX = 3
"""A part keeps at most so many times its own size alive in blocks. A smaller range gets blocks of its own."""


def can_share(context: Context, source: Reader, bucket: str, key: str) -> bool:
    """Returns whether a part of that key may name the blocks of the opened range."""
    info, view = source.info, context.meta.view
    kept = sum(placed.content.plain_length for placed in source.extents)
    return (
        0 < kept <= KEPT_PER_BYTE_MAX * (source.range.end - source.range.start)
        and not (source.sealing or info.headers.storage_class)
        and info.bucket == bucket
        and view.group_of(bucket, info.key) == view.group_of(bucket, key)
        and context.meta.version(CONTROL_GROUP) >= extents.VERSION
    )


async def share_part(
    context: Context, caller: Caller, source: Reader, key: str, upload_id: str, number: int, *, deadline: float
) -> PartInfo | None:
    """Makes a part of a range that passed `can_share`. Raises as `put_part` does.

    Returns None where the bytes have to be written after all: the upload is sealed, screened or has a storage
    class or a checksum, the source changed meanwhile, or the shard does not know extents yet.
    """
    row, begun = await upload_for_part(context, caller, source.info.bucket, key, upload_id, number, deadline=deadline)
    headers = decode_headers(begun.headers)
    if begun.sealing or begun.checksum or headers.storage_class or is_screened(context, row.name, key, headers):
        return None
    size = source.range.end - source.range.start
    await context.quotas.admit_part(row, size, deadline=deadline)
    etag = await _etag_of(context, source)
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
                source_seen=source.seen,
                offset=source.range.start,
            ),
            deadline=deadline,
        )
    except (Conflict, Unavailable) as error:
        if error.code not in {"meta.source_changed", KEY_ELSEWHERE, "objects.upgrade_under_way"}:
            raise
        return None
    return PartInfo(number=number, size=size, etag=etag, modified_unix_ms=stamp_ms(receipt.stamp), checksum=None)


async def _etag_of(context: Context, source: Reader) -> str:
    """Reads the range, because clients expect the ETag of a part to be its MD5."""
    md5, loop = hashlib.md5(usedforsecurity=False), asyncio.get_running_loop()
    async with aclosing(source.chunks()) as chunks:
        async for chunk in chunks:
            await loop.run_in_executor(context.hashing, md5.update, chunk)
    return md5.hexdigest()
