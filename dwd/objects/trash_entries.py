"""Names the entries of the trash, and decides how one returns to its key. Callers authorize."""

from __future__ import annotations

import re
from enum import StrEnum

from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.ids import Stamp
from dwd.base.versions import LATEST, NULL_VERSION, Versioning
from dwd.base.writers import Writer
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import Precondition
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.trash.commands import TrashCursor, TrashEntry, TrashId
from dwd.objects.context import Context
from dwd.objects.trash import IF_ABSENT, restore_entry
from dwd.objects.version_ids import latest_version_selector

_ENTRY_ID = re.compile(r"([0-7][0-9a-f]{15})-([0-7][0-9a-f]{15})")


class Outcome(StrEnum):
    """What became of an entry, in words that follow a count."""

    RESTORED = "restored"
    NONCURRENT = "restored as noncurrent versions or delete markers"
    RESTORED_BEFORE = "already restored"
    KEY_EXISTS = "skipped because the key exists"
    SUPERSEDED = "skipped for a newer entry of the key"
    GONE = "no longer in the trash"
    FAILED = "failed"


def format_entry_id(entry: TrashId) -> str:
    return f"{entry.modified:016x}-{entry.removed:016x}"


def parse_entry_id(text: str) -> TrashId:
    """Reverses `format_entry_id`. Raises InvalidArgument."""
    if (match := _ENTRY_ID.fullmatch(text)) is None:
        raise InvalidArgument(
            "trash.arguments", f"{text[:40]!r} is not the ID of an entry", hint="list the trash again"
        )
    return TrashId(modified=Stamp(int(match[1], 16)), removed=Stamp(int(match[2], 16)))


def format_cursor(cursor: TrashCursor | None) -> str:
    return f"{format_entry_id(cursor.entry)}:{cursor.key}" if cursor else ""


def parse_cursor(text: str) -> TrashCursor | None:
    """Reverses `format_cursor`. Raises InvalidArgument."""
    entry, _, key = text.partition(":")
    return TrashCursor(key=key, entry=parse_entry_id(entry)) if text else None


async def restore_to_key(
    context: Context, bucket: BucketRow, entry: TrashEntry, writer: Writer, *, replace_through: int, deadline: float
) -> Outcome:
    """Restores an entry, unless that displaces a current object written after the timestamp `replace_through`.

    A version returns to its place in the key's history. Raises the errors of a write, such as a full quota.
    """
    old, latest = entry.object, None
    if replace_through or bucket.versioning is not Versioning.OFF:
        query = HeadObject(bucket=bucket.name, key=old.key, version=latest_version_selector(bucket))
        latest = (await context.meta.read(query, deadline=deadline)).object
    has_id = old.version != NULL_VERSION
    is_noncurrent = latest is not None and latest.modified > old.modified and (has_id or latest.version > LATEST)
    in_place, precondition = has_id or old.marker or is_noncurrent, IF_ABSENT
    skipped = Outcome.RESTORED_BEFORE if entry.restored else Outcome.KEY_EXISTS
    if is_noncurrent:
        precondition = Precondition()
    elif latest is not None and not latest.marker:
        if latest.modified > replace_through:
            return skipped
        precondition = Precondition(if_match=(latest.etag,))
    try:
        await restore_entry(
            context, bucket, entry, writer, precondition=precondition, in_place=in_place, deadline=deadline
        )
    except (Conflict, NotFound) as error:
        if error.code == "objects.precondition_failed":
            return skipped
        if error.code == "trash.no_such_entry":
            return Outcome.GONE
        raise
    return Outcome.NONCURRENT if is_noncurrent or old.marker else Outcome.RESTORED
