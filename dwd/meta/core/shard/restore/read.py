"""Reports what a shard currently stores in the slots that a restore will write."""

from __future__ import annotations

from dwd.base.errors import Unavailable
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.shard import read_objects, versions
from dwd.meta.core.shard.queries import PAGE_BYTES_MAX, GetObject, HeadObject
from dwd.meta.core.shard.replication.read import content_of
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.core.shard.restore import trackers
from dwd.meta.core.shard.restore.commands import (
    PLACEMENTS_MAX,
    InspectedVersion,
    InspectionAnswer,
    InspectVersions,
    SoughtVersion,
)
from dwd.meta.core.tx import Reader, has_version

BLOCKS_MAX = 16
ROW_BYTES = 128
"""The approximate size of a part or a block in an answer, without its key."""


def inspect(reader: Reader, query: InspectVersions) -> InspectionAnswer:
    """Raises Unavailable while the shard's active version knows no trackers."""
    if not has_version(reader, trackers.VERSION):
        raise Unavailable("meta.version_needed", f"a restore needs version {trackers.VERSION} of a shard")
    since = trackers.since(reader, query.job)
    found: list[InspectedVersion] = []
    weight = 0
    for sought in query.sought[:PLACEMENTS_MAX]:
        one = _inspected(reader, query, sought, since)
        found.append(one)
        if one.content is not None:
            weight += len(one.content.headers) + len(one.inline or b"") + ROW_BYTES * len(one.content.parts)
            weight += sum(ROW_BYTES + len(block.owned.key) for block in one.blocks)
        if weight > PAGE_BYTES_MAX:
            break
    noted = trackers.count(reader, query.job, query.count_up_to) if query.count_up_to > 0 else 0
    return InspectionAnswer(found=tuple(found), watching=bool(since), noted=noted)


def occupant(reader: Reader, bucket: str, slot: Slot, modified: int) -> versions.Version | None:
    """Returns the version in the slot, or else one of the key with that stamp: no two versions may share a stamp."""
    key = slot.key.encode()
    found = versions.find(reader, bucket, key, slot.name)
    if found is not None or not modified:
        return found
    other = versions.find(reader, bucket, key, modified if slot.name == NULL_VERSION else NULL_VERSION)
    return other if other is not None and other.stamp == modified else None


def _inspected(reader: Reader, query: InspectVersions, sought: SoughtVersion, since: int) -> InspectedVersion:
    bucket, slot = query.bucket, sought.slot
    touched = trackers.is_touched(reader, query.job, bucket, slot.key.encode(), slot.name)
    found = occupant(reader, bucket, slot, sought.modified)
    if found is None:
        return InspectedVersion(touched=touched)
    if query.whole:
        got = read_objects.get(reader, GetObject(bucket=bucket, key=slot.key, version=found.name, limit=BLOCKS_MAX))
    else:
        got = read_objects.head(reader, HeadObject(bucket=bucket, key=slot.key, version=found.name))
    return InspectedVersion(
        touched=touched,
        content=None if got.object is None else content_of(reader, got.object),
        name=found.name,
        earlier=found.content.changed < since,
        inline=got.inline,
        blocks=got.blocks,
    )
