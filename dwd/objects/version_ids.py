"""Translates the version IDs that clients send into the internal ids that the metadata shards use.

A version that was imported from another S3 store keeps its original ID. Event notifications and SQL queries show an ID
made from its timestamp instead, so clients may use either ID.
"""

import re

from dwd.base.errors import InvalidArgument
from dwd.base.versions import CURRENT, LATEST, Versioning
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import HeadObject
from dwd.objects.context import Context
from dwd.objects.core.names import parse_version

ID_CHARACTERS_MAX = 1_024
NO_VERSION = LATEST + 1
"""An internal version id that matches no version."""
_FOREIGN_ID = re.compile(r"[A-Za-z0-9._+/=-]{31,}")


def latest_version_selector(row: BucketRow) -> int:
    """Returns the internal id that selects the latest version in this bucket."""
    return CURRENT if row.versioning is Versioning.OFF else LATEST


async def resolve_requested_version(context: Context, row: BucketRow, key: str, name: str, *, deadline: float) -> int:
    """Returns the internal id for the version ID `name`. An empty `name` selects the latest version.

    Raises InvalidArgument objects.invalid_version.
    """
    if not name:
        return latest_version_selector(row)
    if row.versioning is Versioning.OFF:
        return parse_version(name)
    return await resolve_version(context.meta, row.name, key, name, deadline=deadline)


async def resolve_version(meta: MetaClient, bucket: str, key: str, name: str, *, deadline: float) -> int:
    """Returns the internal id for a native or imported ID. Raises InvalidArgument objects.invalid_version."""
    try:
        return parse_version(name)
    except InvalidArgument:
        if not name.isascii() or len(name) > ID_CHARACTERS_MAX:
            raise
        if row := (await meta.read(HeadObject(bucket=bucket, key=key, imported_as=name), deadline=deadline)).object:
            return row.version
        if _FOREIGN_ID.fullmatch(name):  # it may have been deleted, and a repeated DELETE must succeed
            return NO_VERSION
        raise
