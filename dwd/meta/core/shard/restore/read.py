"""Reports the current state of the object versions that a restore is about to write."""

from __future__ import annotations

from dwd.base.errors import Unavailable
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.shard import read_objects, versions
from dwd.meta.core.shard.queries import PAGE_BYTES_MAX, GetObject, HeadObject
from dwd.meta.core.shard.replication.read import read_version_metadata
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
    """Returns the current state of the versions that a restore will write.

    Raises Unavailable if the shard's schema is too old to track changes during a restore.
    """
    if not has_version(reader, trackers.VERSION):
        raise Unavailable("meta.version_needed", f"a restore needs version {trackers.VERSION} of a shard")
    since = trackers.read_start_index(reader, query.job)
    results: list[InspectedVersion] = []
    weight = 0
    for sought in query.sought[:PLACEMENTS_MAX]:
        result = _inspect_version(reader, query, sought, since)
        results.append(result)
        if result.content is not None:
            weight += len(result.content.headers) + len(result.inline or b"") + ROW_BYTES * len(result.content.parts)
            weight += sum(ROW_BYTES + len(block.owned.key) for block in result.blocks)
        if weight > PAGE_BYTES_MAX:
            break
    noted = trackers.count_changed_versions(reader, query.job, query.count_up_to) if query.count_up_to > 0 else 0
    return InspectionAnswer(found=tuple(results), watching=bool(since), noted=noted)


def find_existing_version(reader: Reader, bucket: str, slot: Slot, modified: int) -> versions.Version | None:
    """Returns the version that `slot` identifies, or else the key's version with the timestamp `modified`.

    Either would collide with a restored version, because no two versions of a key may share a timestamp.
    """
    key = slot.key.encode()
    version = versions.find(reader, bucket, key, slot.name)
    if version is not None or not modified:
        return version
    fallback = versions.find(reader, bucket, key, modified if slot.name == NULL_VERSION else NULL_VERSION)
    return fallback if fallback is not None and fallback.stamp == modified else None


def _inspect_version(reader: Reader, query: InspectVersions, sought: SoughtVersion, since: int) -> InspectedVersion:
    bucket, slot = query.bucket, sought.slot
    touched = trackers.was_changed_by_others(reader, query.job, bucket, slot.key.encode(), slot.name)
    version = find_existing_version(reader, bucket, slot, sought.modified)
    if version is None:
        return InspectedVersion(touched=touched)
    if query.whole:
        result = read_objects.get(
            reader, GetObject(bucket=bucket, key=slot.key, version=version.name, limit=BLOCKS_MAX)
        )
    else:
        result = read_objects.head_object(reader, HeadObject(bucket=bucket, key=slot.key, version=version.name))
    return InspectedVersion(
        touched=touched,
        content=None if result.object is None else read_version_metadata(reader, result.object),
        name=version.name,
        earlier=version.content.changed < since,
        inline=result.inline,
        blocks=result.blocks,
    )
