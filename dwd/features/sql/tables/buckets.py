"""Produces the rows of the SQL system table `buckets`."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable

from dwd.base.limits import CALL_SECONDS
from dwd.features.sql.core.pages import Row
from dwd.features.sql.core.ranges import ranges_contain
from dwd.features.sql.core.scans import Scan
from dwd.features.sql.tables.rights import USAGE, Right, ScanGuard
from dwd.meta.usage import iter_bucket_usage
from dwd.objects.access.actions import Action
from dwd.objects.authorisation import load_bucket_access
from dwd.objects.bucket_listing import list_own_buckets
from dwd.objects.context import Context
from dwd.objects.values import BucketInfo

PAGE_BUCKETS = 100
_ACTIONS = {
    "versioning": Action.GET_BUCKET_VERSIONING,
    "object_lock": Action.GET_BUCKET_OBJECT_LOCK_CONFIGURATION,
    "encryption": Action.GET_ENCRYPTION_CONFIGURATION,
}


async def bucket_rows(context: Context, access: ScanGuard, scan: Scan) -> AsyncGenerator[Iterable[Row]]:
    """Yields pages of bucket rows. Raises PermissionDenied if a bucket policy denies a requested column."""
    async with access.passing(Right.LIST_BUCKETS):
        buckets = await list_own_buckets(context, access.caller, deadline=context.clock.monotonic() + CALL_SECONDS)
    names, actions = scan.ranges("name"), [_ACTIONS[column] for column in scan.columns if column in _ACTIONS]
    for start in range(0, len(buckets), PAGE_BUCKETS):
        deadline = context.clock.monotonic() + CALL_SECONDS
        page = [
            bucket
            for bucket in buckets[start : start + PAGE_BUCKETS]
            if access.reaches(bucket.name) and ranges_contain(names, bucket.name)
        ]
        for info in page if actions else ():
            bucket_access = await load_bucket_access(context, access.caller, info.name, deadline=deadline)
            for action in actions:
                bucket_access.require(action)
        sums = {info.name: dict.fromkeys(USAGE, 0) for info in page}
        if not set(USAGE).isdisjoint(scan.columns):
            async for held in iter_bucket_usage(context.meta, sums, deadline=deadline):
                for column, amount in zip(USAGE, (held.current, held.bytes, held.stored), strict=True):
                    sums[held.bucket][column] += amount
        yield [{**_to_row(info), **sums[info.name]} for info in page]


def _to_row(info: BucketInfo) -> Row:
    return {
        "name": info.name,
        "owner": info.owner,
        "created": info.created_unix_ms,
        "versioning": info.versioning.name.lower(),
        "object_lock": info.locks,
        "encryption": info.encryption.mode.value,
        "profile": info.policy.profile,
        "compression": info.compression,
    }
