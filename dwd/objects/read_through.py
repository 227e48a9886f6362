"""Serves requests for a version that only another region has. This is called read-through.

Normally, other regions are asked only after a local miss, and only if the bucket enables read-through.

While the bucket is first being copied to this region, other regions are asked even after a local hit. The local version
may be outdated, because an old version can arrive before the delete marker that hides it.
"""

from typing import cast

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
from dwd.objects.regions_port import BORROWED, RemoteSource, require_port


@frozen
class RemoteAnswer(ObjectAnswer):
    """A metadata lookup result that has a remote source, `loan`, instead of local blocks."""

    loan: RemoteSource


def open_seeding(view: ControlView, own: Region, settings: Replication, bucket: str) -> str:
    """Returns the ID of the bucket's initial copy (seeding) to this region, or "" if none is in progress."""
    if not (own.joined_unix_ms or settings.added):
        return ""
    name = settings.compute_seeding_id(own, view.shared_bucket_id(bucket))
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
    """Returns a remote source for the version, or None to serve it locally. Raises as `ReadThrough.find` does."""
    seeding = bool(open_seeding(context.meta.view, federation.own, settings, row.name))
    if not seeding:
        if not settings.read_through:
            return None
        query = HeadObject(bucket=row.name, key=key, version=version or LATEST)
        if writing and (await context.meta.read(query, deadline=deadline)).object is not None:
            return None
    must_confirm = writing or seeding or settings.is_filtered(federation.own)
    return await require_port(context.regions.lenders).find(
        federation, row, key, version, surely=must_confirm, deadline=deadline
    )


async def read_through[A](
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
    """Answers `query` from this region, or from another region that has the version.

    `query` is HeadObject, GetObject, GetPartBounds or GetObjectParts. Raises as `ReadThrough` and `RemoteSource` do.
    """
    if not open_seeding(context.meta.view, federation.own, settings, row.name):
        local = await context.meta.read(query, deadline=deadline)
        if not _is_miss(local):
            return local
    source = await find_remote(context, federation, settings, row, key, version, writing=False, deadline=deadline)
    if source is None:
        return await context.meta.read(query, deadline=deadline)  # the version may have arrived meanwhile
    return await answer_from_remote(source, row, key, version, query)


async def answer_from_remote[A](loan: RemoteSource, row: BucketRow, key: str, version: int, query: Query[A]) -> A:
    """Answers one of the queries that `read_through` accepts from the remote source `loan`."""
    content, inline = await loan.describe()
    object_row = remote_row(row.name, key, CURRENT if version == CURRENT else loan.name, content, inline)
    return cast(
        "A",
        _answer_parts_query(query, object_row, content) or RemoteAnswer(object=object_row, inline=inline, loan=loan),
    )


def remote_row(bucket: str, key: str, version: int, content: Content, inline: bytes | None = None) -> ObjectRow:
    """Builds a metadata row for a version that only another region or a backup has."""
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


def _answer_parts_query(query: object, row: ObjectRow, content: Content) -> PartBoundsAnswer | ObjectPartsAnswer | None:
    if isinstance(query, GetObjectParts):
        page = content.parts[max(query.after, 0) :][: query.limit]
        return ObjectPartsAnswer(
            object=row, parts=tuple(ObjectPart(size=part.size, checksum=part.checksum) for part in page)
        )
    if not isinstance(query, GetPartBounds):
        return None
    sizes, index = content.list_sizes, query.number - 1
    if not 0 <= index < len(sizes):
        return PartBoundsAnswer(part=None)
    checksum = content.parts[index].checksum if content.parts else content.checksum
    return PartBoundsAnswer(
        part=PartBounds(offset=sum(sizes[:index]), size=sizes[index], checksum=checksum, etag=row.etag)
    )
