"""Counts what there is to copy: while planning if that is quick, otherwise as the job's first step."""

from __future__ import annotations

import json
from contextlib import aclosing
from dataclasses import asdict
from typing import ClassVar

from dwd.base.frozen import frozen
from dwd.base.limits import LIST_PAGE_MAX
from dwd.base.units import counted, format_bytes
from dwd.meta.jobs.kinds import RunningJob
from dwd.objects.core.names import NULL
from dwd.objects.s3client.ports import RemoteBucket
from dwd.objects.s3client.versions import HttpVersions
from dwd.objects.transfer.own_versions import OwnVersions

PLANNED_PAGES_MAX = 20


@frozen
class Count:
    """The totals of the objects up to `after`. They are complete if `whole` is set."""

    objects: int = 0
    bytes: int = 0
    after: str = ""
    whole: bool = False
    noun: ClassVar[str] = "object"

    def __str__(self) -> str:
        least = "" if self.whole else "more than "
        return f"{least}{counted(self.objects, self.noun, commas=True)}, {format_bytes(self.bytes)}"


async def count_some(bucket: RemoteBucket, prefix: str) -> Count:
    """Counts at most PLANNED_PAGES_MAX pages."""
    found, pages_read = Count(), 0
    async with aclosing(bucket.pages(prefix=prefix)) as pages:
        async for page in pages:
            if pages_read == PLANNED_PAGES_MAX:
                return found
            pages_read += 1
            found = _and(found, len(page), sum(one.size for one in page), found.after)
    return Count(objects=found.objects, bytes=found.bytes, whole=True)


class _VersionCount(Count):
    noun = "version"


async def count_versions(source: HttpVersions, target: OwnVersions, prefix: str) -> Count:
    """Counts as `count_some` does. Raises InvalidArgument if the target cannot keep what was found."""
    count = size = pages_read = 0
    has_versions, whole = False, True
    async with aclosing(source.pages(prefix=prefix, after="", limit=LIST_PAGE_MAX)) as pages:
        async for page in pages:
            if not (whole := pages_read < PLANNED_PAGES_MAX):
                break
            count, size, pages_read = count + len(page), size + sum(one.size for one in page), pages_read + 1
            has_versions |= any(one.marker or one.version != NULL for one in page)
    await target.require_fit(has_versions=has_versions, has_locks=await source.bucket.has_object_lock())
    return _VersionCount(objects=count, bytes=size, whole=whole)


async def count_all_versions(job: RunningJob, source: HttpVersions, prefix: str) -> None:
    """Does as `count_all`. A key that a page ends in may be counted short, which only affects the progress shown."""
    found = Count(**json.loads(job.cursor)) if job.cursor else Count()
    async with aclosing(source.pages(prefix=prefix, after=found.after, limit=LIST_PAGE_MAX)) as pages:
        async for page in pages:
            if page:
                found = _and(found, len(page), sum(one.size for one in page), page[-1].key)
            await job.report(total=found.bytes, cursor=json.dumps(asdict(found)).encode())


async def count_all(job: RunningJob, bucket: RemoteBucket, prefix: str) -> None:
    """Counts the job's total as one of its steps, resuming where an earlier runner stopped."""
    found = Count(**json.loads(job.cursor)) if job.cursor else Count()
    async with aclosing(bucket.pages(prefix=prefix, after=found.after)) as pages:
        async for page in pages:
            if page:
                found = _and(found, len(page), sum(one.size for one in page), page[-1].key)
            cursor = json.dumps(asdict(found), separators=(",", ":")).encode()
            await job.report(total=found.bytes, cursor=cursor)


def _and(found: Count, objects: int, size: int, after: str) -> Count:
    return Count(objects=found.objects + objects, bytes=found.bytes + size, after=after)
