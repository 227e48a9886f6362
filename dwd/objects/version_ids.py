"""Translates between the version IDs of clients and the names that shards know.

An imported version keeps the ID that it had on its server. It also answers to its stamp, which events and SQL show.
"""

from __future__ import annotations

import re

from dwd.base.errors import InvalidArgument
from dwd.base.ids import CONTROL_GROUP
from dwd.base.versions import CURRENT, LATEST, Versioning
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import IMPORT_VERSION
from dwd.meta.core.shard.queries import HeadObject
from dwd.objects.context import Context
from dwd.objects.core.names import parse_version

ID_CHARACTERS_MAX = 1_024
NO_VERSION = LATEST + 1
"""A stamp that no version has."""
_OF_OTHER_SERVERS = re.compile(r"[A-Za-z0-9._+/=-]{31,}")


def latest_version(row: BucketRow) -> int:
    """Returns what to ask a shard for if the client names no version."""
    return CURRENT if row.versioning is Versioning.OFF else LATEST


async def wanted_version(context: Context, row: BucketRow, key: str, name: str, *, deadline: float) -> int:
    """Returns what to ask a shard for. Raises InvalidArgument objects.invalid_version."""
    if not name:
        return latest_version(row)
    if row.versioning is Versioning.OFF:
        return parse_version(name)
    return await resolve_version(context.meta, row.name, key, name, deadline=deadline)


async def resolve_version(meta: MetaClient, bucket: str, key: str, name: str, *, deadline: float) -> int:
    """Returns the name of the version with this ID. Raises InvalidArgument objects.invalid_version."""
    try:
        return parse_version(name)
    except InvalidArgument:
        if not name.isascii() or len(name) > ID_CHARACTERS_MAX or meta.version(CONTROL_GROUP) < IMPORT_VERSION:
            raise
        if found := (await meta.read(HeadObject(bucket=bucket, key=key, imported_as=name), deadline=deadline)).object:
            return found.version
        if _OF_OTHER_SERVERS.fullmatch(name):  # it may have been deleted, and a repeated DELETE must succeed
            return NO_VERSION
        raise
