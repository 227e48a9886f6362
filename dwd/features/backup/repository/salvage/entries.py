"""Defines the entries of a list of what a damaged repository could not supply."""

from typing import NamedTuple

from dwd.base.versions import LATEST
from dwd.features.backup.core.saved import SavedVersion
from dwd.features.backup.repository.core.rows import decode_sort_key
from dwd.features.backup.repository.salvage.runs import LostRange
from dwd.objects.core.headers import decode_import_origin
from dwd.objects.core.names import version_name

MISSING, RANGE = "missing", "range"


class MissingEntry(NamedTuple):
    """A missing version under its name in the backup, or a range of keys whose versions are unknown.

    A range reaches from `bucket` and `key` through `last_bucket` and `last_key`. Without buckets, it covers everything.
    """

    state: str
    reason: str
    bucket: str = ""
    key: str = ""
    version: str = ""
    last_bucket: str = ""
    last_key: str = ""


def describe_version(saved: SavedVersion, reason: str) -> MissingEntry:
    """Returns the entry of a missing version, with the version ID that clients know."""
    name = saved.name
    origin = decode_import_origin(saved.content.headers, name.version) if name.version > LATEST else None
    return MissingEntry(
        MISSING, reason, name.bucket, name.key, origin.version if origin else version_name(name.version)
    )


def describe_range(lost: LostRange) -> MissingEntry:
    """Returns the entry of a range in which versions are unknown."""
    if not lost.first:
        return MissingEntry(RANGE, lost.error.message)
    first, last = decode_sort_key(lost.first), decode_sort_key(lost.last)
    return MissingEntry(RANGE, lost.error.message, first.bucket, first.key, "", last.bucket, last.key)
