"""Names the entries of the trash for the API and the console."""

import re

from dwd.base.errors import InvalidArgument
from dwd.base.ids import Stamp
from dwd.meta.core.shard.trash.commands import TrashCursor, TrashId

_ENTRY_ID = re.compile(r"([0-7][0-9a-f]{15})-([0-7][0-9a-f]{15})")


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
