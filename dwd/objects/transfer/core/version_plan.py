"""Decides which versions of a key to copy, and which timestamp each copy gets.

A copy gets the time that the source server lists. Servers list only seconds or milliseconds, so versions with the same
time get consecutive timestamps, the oldest first.
"""

from collections.abc import Sequence
from contextlib import suppress

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.versions import LATEST, Origin
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.core.headers import decode_import_origin
from dwd.objects.core.names import NULL, parse_version
from dwd.objects.s3client.core.answers import ListedVersion


@frozen
class VersionCopy:
    """A planned copy of one source version. `there` is the target's version with the same ID, if any."""

    source: ListedVersion
    origin: Origin
    there: ObjectRow | None
    is_copied: bool


def plan_key(source: Sequence[ListedVersion], target: Sequence[ObjectRow]) -> list[VersionCopy]:
    """Returns one entry for each version of the source, the latest first."""
    by_id = {origin.version: row for row in target if (origin := decode_import_origin(row.headers, row.modified))}
    by_id.update((NULL, row) for row in target if row.version < LATEST)
    taken, previous = {row.modified for row in target}, 0
    planned = []
    latest_first = sorted(source, key=lambda listed: (listed.latest, listed.modified_unix_ms or 0), reverse=True)
    for listed in reversed(latest_first):
        existing, etag = by_id.get(listed.version), listed.etag if listed.version == NULL else ""
        is_copied = existing is not None and _is_copy(existing, listed)
        if existing is not None and is_copied:
            stamp: int = existing.modified
        elif not (stamp := _parse_dwd_stamp(listed.version)):
            stamp = max(stamp_from_unix_ms(listed.modified_unix_ms or 1), previous + 1)
            while stamp in taken:
                stamp += 1
        previous, origin = stamp, Origin(version=listed.version, stamp=Stamp(stamp), etag=etag)
        planned.append(VersionCopy(source=listed, origin=origin, there=existing, is_copied=is_copied))
    return planned[::-1]


def find_deleted_at_source(source: Sequence[ListedVersion], target: Sequence[ObjectRow]) -> list[ObjectRow]:
    """Returns the imported versions that the source no longer has, the oldest first."""
    source_ids = {listed.version for listed in source}
    imported = ((row, decode_import_origin(row.headers, row.modified)) for row in reversed(target))
    return [row for row, origin in imported if origin is not None and origin.version not in source_ids]


def _is_copy(row: ObjectRow, source: ListedVersion) -> bool:
    """Returns whether the row is a copy of the source version.

    For the null version, the ETag and time must also match, because only that version can be overwritten.
    """
    origin = decode_import_origin(row.headers, row.modified)
    if origin is None or (row.marker, row.size) != (source.marker, source.size):
        return False
    is_as_old = abs(stamp_ms(row.modified) - (source.modified_unix_ms or 0)) < 1_000
    return source.version != NULL or (origin.etag == source.etag and is_as_old)


def _parse_dwd_stamp(version: str) -> int:
    """Returns the timestamp in a version ID that another dwd cluster generated, or 0 for any other ID."""
    with suppress(InvalidArgument):
        return 0 if version == NULL else parse_version(version)
    return 0
