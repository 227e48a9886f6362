"""Counts the objects and bytes that an import, copy or mirror job has to transfer.

A small bucket is counted while the job is planned. A large one is counted in the first step of an import or copy job.
"""

import json
from collections.abc import Sequence
from contextlib import aclosing
from dataclasses import asdict
from typing import ClassVar, Protocol

from dwd.base.frozen import frozen
from dwd.base.limits import LIST_PAGE_MAX
from dwd.base.units import counted, format_bytes
from dwd.meta.jobs.kinds import RunningJob
from dwd.objects.core.names import NULL
from dwd.objects.s3client.core.features import is_probe
from dwd.objects.s3client.ports import RemoteBucket
from dwd.objects.s3client.versions import HttpVersions
from dwd.objects.transfer.own_versions import OwnVersions

PLANNED_PAGES_MAX = 20


class _Entry(Protocol):
    @property
    def key(self) -> str: ...

    @property
    def size(self) -> int: ...


@frozen
class Count:
    """The number and total size of the objects up to the key `after`. `whole` means that all objects were counted."""

    objects: int = 0
    bytes: int = 0
    after: str = ""
    whole: bool = False
    noun: ClassVar[str] = "object"

    def __str__(self) -> str:
        least = "" if self.whole else "more than "
        return f"{least}{counted(self.objects, self.noun, commas=True)}, {format_bytes(self.bytes)}"


async def count_first_pages(bucket: RemoteBucket, prefix: str) -> Count:
    """Counts the objects and bytes in the first PLANNED_PAGES_MAX pages of the listing."""
    count, pages_read = Count(), 0
    async with aclosing(bucket.pages(prefix=prefix)) as pages:
        async for page in pages:
            if pages_read == PLANNED_PAGES_MAX:
                return count
            pages_read += 1
            count = _add_page(count, page)
    return Count(objects=count.objects, bytes=count.bytes, whole=True)


class _VersionCount(Count):
    noun = "version"


async def count_versions(source: HttpVersions, target: OwnVersions, prefix: str) -> Count:
    """Counts versions as `count_first_pages` counts objects. Raises InvalidArgument if the target cannot store them."""
    count, pages_read = Count(), 0
    has_versions, whole = False, True
    async with aclosing(source.pages(prefix=prefix, after="", limit=LIST_PAGE_MAX)) as pages:
        async for page in pages:
            if not (whole := pages_read < PLANNED_PAGES_MAX):
                break
            count, pages_read = _add_page(count, page), pages_read + 1
            has_versions |= any(entry.marker or entry.version != NULL for entry in page if not is_probe(entry.key))
    await target.require_compatible(has_versions=has_versions, has_locks=await source.bucket.has_object_lock())
    return _VersionCount(objects=count.objects, bytes=count.bytes, whole=whole)


async def count_all_versions(job: RunningJob, source: HttpVersions, prefix: str) -> None:
    """Counts the bytes of all source versions as a resumable job step.

    A key that spans pages may be undercounted, which affects only the progress shown.
    """
    count = Count(**json.loads(job.cursor)) if job.cursor else Count()
    async with aclosing(source.pages(prefix=prefix, after=count.after, limit=LIST_PAGE_MAX)) as pages:
        async for page in pages:
            count = _add_page(count, page)
            await job.report(total=count.bytes, cursor=json.dumps(asdict(count)).encode())


async def count_all(job: RunningJob, bucket: RemoteBucket, prefix: str) -> None:
    """Counts the bytes of all source objects as a job step. Resumes from the job's saved cursor."""
    count = Count(**json.loads(job.cursor)) if job.cursor else Count()
    async with aclosing(bucket.pages(prefix=prefix, after=count.after)) as pages:
        async for page in pages:
            count = _add_page(count, page)
            cursor = json.dumps(asdict(count), separators=(",", ":")).encode()
            await job.report(total=count.bytes, cursor=cursor)


def _add_page(count: Count, page: Sequence[_Entry]) -> Count:
    """Leaves out dwd's probe objects, which no job transfers."""
    sizes = [entry.size for entry in page if not is_probe(entry.key)]
    after = page[-1].key if page else count.after
    return Count(objects=count.objects + len(sizes), bytes=count.bytes + sum(sizes), after=after)
