"""Read-through: serves requests for a version that only another region has.

A region reads through on a miss, if the bucket enables that. While it is being seeded it always asks, because an old
version may have arrived before the delete marker that hides it.
"""

from __future__ import annotations

from typing import TypeVar, cast

from dwd.base.frozen import frozen
from dwd.base.regions import Federation, Region
from dwd.base.replication import SEEDED, Replication
from dwd.base.versions import CURRENT, LATEST
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.query import Query
from dwd.meta.core.shard.queries import (
    GetObjectParts,
    GetPartBounds,
    HeadObject,
    ObjectAnswer,
    ObjectPart,
    ObjectPartsAnswer,
    PartBounds,
    PartBoundsAnswer,
)
from dwd.meta.core.shard.replication.rows import Content
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.view import ControlView
from dwd.objects.context import Context
from dwd.objects.regions_port import BORROWED, RemoteSource, plugged

A = TypeVar("A")


@frozen
class RemoteAnswer(ObjectAnswer):
    """An answer that has a `RemoteSource` instead of blocks."""

    loan: RemoteSource


def open_seeding(view: ControlView, own: Region, settings: Replication, bucket: str) -> str:
    """Returns the name of the bucket's seeding in this region, until that has ended."""
    if not (own.joined_unix_ms or settings.added):
        return ""
    name = settings.seeding(own, view.shared_bucket(bucket))
    return name if name and view.documents(bucket).get(SEEDED) != name.encode() else ""


async def find_remote(
    context: Context,
    federation: Federation,
    settings: Replication,
    row: BucketRow,
    key: str,
    version: int,
    *,
    writing: bool,
    deadline: float,
) -> RemoteSource | None:
    """Returns None if this region can answer by itself. Raises as `ReadThrough.find` does."""
    seeding = bool(open_seeding(context.meta.view, federation.own, settings, row.name))
    if not seeding:
        if not settings.read_through:
            return None
        query = HeadObject(bucket=row.name, key=key, version=version or LATEST)
        if writing and (await context.meta.read(query, deadline=deadline)).object is not None:
            return None
    surely = writing or seeding or settings.is_filtered(federation.own)
    return await plugged(context.regions.lenders).find(federation, row, key, version, surely=surely, deadline=deadline)


async def read_through(
    context: Context,
    federation: Federation,
    settings: Replication,
    row: BucketRow,
    key: str,
    version: int,
    query: Query[A],
    *,
    deadline: float,
) -> A:
    """Answers HeadObject, GetObject, GetPartBounds or GetObjectParts. Raises as `ReadThrough` and its source do."""
    if not open_seeding(context.meta.view, federation.own, settings, row.name):
        own = await context.meta.read(query, deadline=deadline)
        if not _is_miss(own):
            return own
    loan = await find_remote(context, federation, settings, row, key, version, writing=False, deadline=deadline)
    if loan is None:
        return await context.meta.read(query, deadline=deadline)  # it may have come meanwhile
    return await remote_answer(loan, row, key, version, query)


async def remote_answer(loan: RemoteSource, row: BucketRow, key: str, version: int, query: Query[A]) -> A:
    """Answers such a query from a `RemoteSource`."""
    content, inline = await loan.describe()
    found = remote_row(row.name, key, CURRENT if version == CURRENT else loan.name, content, inline)
    return cast("A", _about_parts(query, found, content) or RemoteAnswer(object=found, inline=inline, loan=loan))


def remote_row(bucket: str, key: str, version: int, content: Content, inline: bytes | None = None) -> ObjectRow:
    """Describes a version that only another region or a backup has."""
    return ObjectRow(
        bucket=bucket,
        key=key,
        size=content.size,
        etag=content.etag,
        modified=content.modified,
        changed=BORROWED,
        headers=content.headers,
        checksum=content.checksum,
        part_count=len(content.parts),
        manifest=0,
        inline_bytes=-1 if inline is None else len(inline),
        sealing=content.sealing,
        version=version,
        marker=content.marker,
        lock=content.lock,
    )


def _is_miss(answer: object) -> bool:
    if isinstance(answer, PartBoundsAnswer):
        return answer.part is None
    return isinstance(answer, ObjectAnswer | ObjectPartsAnswer) and answer.object is None


def _about_parts(query: object, found: ObjectRow, content: Content) -> PartBoundsAnswer | ObjectPartsAnswer | None:
    if isinstance(query, GetObjectParts):
        page = content.parts[max(query.after, 0) :][: query.limit]
        return ObjectPartsAnswer(
            object=found, parts=tuple(ObjectPart(size=one.size, checksum=one.checksum) for one in page)
        )
    if not isinstance(query, GetPartBounds):
        return None
    sizes, at = content.list_sizes, query.number - 1
    if not 0 <= at < len(sizes):
        return PartBoundsAnswer(part=None)
    checksum = content.parts[at].checksum if content.parts else content.checksum
    return PartBoundsAnswer(part=PartBounds(offset=sum(sizes[:at]), size=sizes[at], checksum=checksum, etag=found.etag))
