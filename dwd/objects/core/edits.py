"""Records in a version's stored headers who edited its tags, ACL or lock, and finds what an undo reverts.

The record is the field `"edits":[[time, user, key, name, before], ...]`, oldest first. `ObjectHeaders` does not have
it, so no client sees it and no copy inherits it. Earlier releases ignore it.
"""

import json
from collections.abc import Callable, Mapping
from itertools import starmap
from typing import NamedTuple

from dwd.base.header_format import EDITS, EDITS_SEARCH_BYTES, decode_header_parts, encode_header_parts
from dwd.base.ids import Stamp, stamp_from_unix_ms
from dwd.base.units import KIB
from dwd.base.versions import Lock
from dwd.base.writers import CLUSTER, UNKNOWN, Writer, add_writer, read_writer

EDITS_MAX, BYTES_MAX = 8, 4 * KIB
"""Beyond these limits, the oldest edits keep only their last time, and their writer if they had only one."""
LOCK = "lock"
_REVERTIBLE = ("tags", "access")
_JOINED, _UNDONE = "", "undone"


class _Edit(NamedTuple):
    unix_ms: int
    user: str
    key: str
    name: str
    before: str
    """The earlier value, as JSON text. Nested arrays could be mistaken for the headers' own fields."""

    @property
    def writer(self) -> Writer:
        return Writer(self.user, self.key)


class TagHistory(NamedTuple):
    """What is known about the edits of a version's tags. Times are Unix milliseconds."""

    client_ms: int = 0
    """The time of the last edit if that may be a client's, and not that of a job such as an import. Otherwise 0."""
    earlier: tuple[tuple[int, Mapping[str, str] | None], ...] = ()
    """The time of each edit and the tags that it replaced, or None if those are forgotten."""


UNEDITED = TagHistory()


class Reverted(NamedTuple):
    """What a version's headers become without the selected edits."""

    headers: bytes
    has_matched: bool = False
    is_partial: bool = False
    """Whether a selected edit stays: it changed the lock or tags that must stay, or its earlier value is unknown."""


def record_edit(old: bytes, new: bytes, writer: Writer, unix_ms: int) -> bytes:
    """Returns the headers `new`, with the edits of `old` and with the differences between the two."""
    before, after = decode_header_parts(old).more, decode_header_parts(new).more
    changed = (name for name in _REVERTIBLE if before.get(name) != after.get(name))
    added = [_Edit(unix_ms, *writer[:2], name, json.dumps(before.get(name))) for name in changed]
    return _encode(new, [*starmap(_Edit, before.get(EDITS, ())), *added], {})


def record_lock_edit(headers: bytes, before: Lock, writer: Writer, unix_ms: int) -> bytes:
    return _encode(headers, [*_decode(headers), _Edit(unix_ms, *writer[:2], LOCK, _format_lock(before))], {})


def record_undo(old: bytes, reverted: bytes, unix_ms: int) -> bytes:
    """Returns the headers `reverted` with a note if their tags differ, since the edits that explain it are gone."""
    if decode_header_parts(old).more.get("tags") == decode_header_parts(reverted).more.get("tags"):
        return reverted
    return _encode(reverted, [*_decode(reverted), _Edit(unix_ms, *CLUSTER[:2], _UNDONE, "")], {})


def read_tag_history(headers: bytes) -> TagHistory:
    edits = [edit for edit in _decode(headers) if edit.name in {"tags", _JOINED, _UNDONE}]
    last = next((edit for edit in reversed(edits) if edit.name != _UNDONE), None)
    return TagHistory(
        client_ms=last.unix_ms if last and last.writer != CLUSTER else 0,
        earlier=tuple((edit.unix_ms, (json.loads(edit.before) or {}) if edit.before else None) for edit in edits),
    )


def keep_edits(old: bytes, new: bytes) -> bytes:
    """Returns the headers `new` with the edits of `old`, for a change that touches neither tags nor ACL."""
    return _encode(new, edits, {}) if (edits := _decode(old)) else new


def revert_edits(
    headers: bytes, lock: Lock, since: Stamp, selects: Callable[[Stamp, Writer], bool], *, keeps_tags: bool = False
) -> Reverted:
    """Reverts the selected edits of tags and ACL, unless an edit that stays has followed.

    Locks are only compared, because an undo must not release a retention or a legal hold.
    """
    kept, values, locks = list[_Edit](), dict[str, object](), list[tuple[str, bool]]()
    settled, has_matched, is_lost = {"tags"} if keeps_tags else set[str](), False, False
    for edit in reversed(_decode(headers)):
        stamp = stamp_from_unix_ms(edit.unix_ms)
        is_selected = edit.name != _UNDONE and selects(stamp, edit.writer)
        has_matched |= is_selected
        if edit.name == _JOINED:
            is_lost = is_selected or (edit.writer == UNKNOWN and stamp >= since)
        elif edit.name == LOCK:
            locks.append((edit.before, is_selected))
        elif not is_selected:
            settled.add(edit.name)
        elif edit.name not in settled:
            values[edit.name] = json.loads(edit.before)
            continue
        kept.insert(0, edit)
    is_partial = is_lost or keeps_tags or _is_relocked(lock, locks)
    return Reverted(_encode(headers, kept, values) if values else headers, has_matched, is_partial)


def _is_relocked(lock: Lock, edits: list[tuple[str, bool]]) -> bool:
    """Returns whether selected edits have left another retention or hold. Each edit is (before, is_selected).

    The edits come newest first. They include refused requests, so one counts only for what it has really changed.
    """
    for part in (0, 2):  # the retention and the hold
        value = current = _format_lock(lock).rpartition(" ")[part]
        for before, is_selected in edits:
            if is_selected:
                value = before.rpartition(" ")[part]
            elif value != before.rpartition(" ")[part]:
                break
        if value != current:
            return True
    return False


def _format_lock(lock: Lock) -> str:
    return f"{lock.mode.value} {lock.until_unix_ms} {lock.hold}"


def _decode(headers: bytes) -> list[_Edit]:
    stored = decode_header_parts(headers).more.get(EDITS, ()) if EDITS_SEARCH_BYTES in headers else ()
    return [_Edit(*fields) for fields in stored]


def _encode(headers: bytes, edits: list[_Edit], values: dict[str, object]) -> bytes:
    while len(edits) > EDITS_MAX or len(json.dumps(edits)) > BYTES_MAX:
        first = edits[:2] if edits[0].name == _JOINED else edits[:1]
        writer = first[0].writer if first[0].writer == first[-1].writer else UNKNOWN
        edits = [_Edit(first[-1].unix_ms, *writer[:2], _JOINED, ""), *edits[len(first) :]]
    parts = decode_header_parts(headers)
    more = {**parts.more, **values, EDITS: edits, "by": None}
    return add_writer(encode_header_parts(parts._replace(more=more)), read_writer(headers))
