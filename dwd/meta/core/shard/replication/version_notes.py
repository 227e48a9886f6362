"""Converts a version's tags, ACL and lock to and from notes, the entries of a CRDT map (`dwd.base.crdt.notes`).

When regions edit the same note concurrently, the result is as follows:

    tag:NAME    the latest value
    access      the latest value
    retention   "MODE UNTIL": the one that ends last is shown; a compliance retention still applies until it ends
    compliance  "2 UNTIL": preserves that compliance retention when the longer governance retention is edited
    hold        on, while any edit that set it remains

The storage class is not a note: each region moves its own copy according to the bucket's lifecycle rules.
"""

import re

from dwd.base.crdt.notes import Notes
from dwd.base.errors import Corrupt, InvalidArgument, VersionRefused
from dwd.base.header_format import decode_header_parts, encode_header_parts
from dwd.base.versions import Lock, LockMode

TAG, ACCESS, RETENTION, HOLD = "tag:", "access", "retention", "hold"
COMPLIANCE = "compliance"
_DATED = (RETENTION, COMPLIANCE)
OF_LOCKS = (RETENTION, HOLD)
_RETENTION = re.compile(r"[12] [1-9][0-9]{0,17}")


def encode_note_values(headers: bytes, lock: Lock) -> dict[str, str]:
    """Converts a version's tags, ACL and lock to the name-value pairs (notes) that regions merge."""
    more = decode_header_parts(headers).more
    values = {TAG + name: value for name, value in more.get("tags", {}).items()}
    if ACCESS in more:
        values[ACCESS] = more[ACCESS]
    if lock.mode is not LockMode.NONE:
        values[RETENTION] = f"{lock.mode.value} {lock.until_unix_ms}"
    if lock.hold:
        values[HOLD] = "on"
    return values


def apply_notes_to_headers(headers: bytes, notes: Notes) -> bytes:
    """Returns the headers with their tags and ACL replaced by those in the notes."""
    latest = {note.name: note.value for note in notes.kept}
    tags = {name.removeprefix(TAG): value for name, value in latest.items() if name.startswith(TAG)}
    parts = decode_header_parts(headers)
    return encode_header_parts(parts._replace(more={**parts.more, "tags": tags, ACCESS: latest.get(ACCESS)}))


def lock_of(notes: Notes) -> Lock:
    """Returns the object lock that the notes describe: the retention that ends last, and any legal hold."""
    until_unix_ms, mode = max(_parse_retentions(notes), default=(0, LockMode.NONE))
    return Lock(mode=mode, until_unix_ms=until_unix_ms, hold=any(note.name == HOLD for note in notes.kept))


def compliance_until(notes: Notes) -> int:
    """Returns when the version's compliance retention ends (Unix ms), or 0. Nobody may delete it before then.

    This applies even if `lock_of` reports a longer retention in governance mode.
    """
    return max((until for until, mode in _parse_retentions(notes) if mode is LockMode.COMPLIANCE), default=0)


def make_compliance_note(notes: Notes, now_unix_ms: int) -> str | None:
    """Returns the note that preserves an unexpired compliance retention when the retention is edited, or None."""
    until_unix_ms = compliance_until(notes)
    return f"{LockMode.COMPLIANCE.value} {until_unix_ms}" if until_unix_ms > now_unix_ms else None


def check_lock(lock: Lock) -> None:
    """Raises InvalidArgument if the lock's retention has a mode or date that other regions would reject."""
    retention = (lock.mode.value, lock.until_unix_ms)
    if any(retention) and not _RETENTION.fullmatch(" ".join(map(str, retention))):
        raise InvalidArgument("geo.malformed", "the lock of a version cannot be read")


def check(headers: bytes, notes: Notes) -> None:
    """Raises InvalidArgument if another region sent headers or notes that this module cannot parse."""
    try:
        values = encode_note_values(headers, Lock())
        encode_header_parts(decode_header_parts(headers))
    except (Corrupt, VersionRefused, AttributeError, UnicodeError, RecursionError) as error:
        raise InvalidArgument("geo.malformed", "the headers of a version cannot be read") from error
    texts = all(isinstance(value, str) for value in values.values())
    if not texts or any(note.name in _DATED and not _RETENTION.fullmatch(note.value) for note in notes.kept):
        raise InvalidArgument("geo.malformed", "the tags or the lock of a version cannot be read")


def _parse_retentions(notes: Notes) -> list[tuple[int, LockMode]]:
    """Parses the end time (Unix ms) and the mode of each retention in the notes."""
    pairs = (note.value.split() for note in notes.kept if note.name in _DATED)
    return [(int(until), LockMode(int(mode))) for mode, until in pairs]
