"""Finds the events in a change of a version's headers: tags, access list, storage class and restored copy."""

from __future__ import annotations

from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.header_format import split_headers
from dwd.base.notifications import Event, RequestOrigin
from dwd.meta.core.shard.outbox.rows import ObjectChange

_TAGGING = {"PutObjectTagging": Event.TAGGED, "DeleteObjectTagging": Event.UNTAGGED}
"""These requests are events even if the tags stay the same. An access list that stays the same is none."""


def changes(
    before: bytes, after: bytes, origin: RequestOrigin | None, *, version: int, size: int, etag: str
) -> list[ObjectChange]:
    """Returns nothing for headers that cannot be read: a shard takes any bytes as headers."""
    try:
        old, new = split_headers(before).more, split_headers(after).more
    except (Corrupt, VersionRefused):
        return []
    events = []
    if origin is not None and origin.action in _TAGGING:
        events.append(_TAGGING[origin.action])
    elif old.get("tags") != new.get("tags"):
        events.append(Event.TAGGED if new.get("tags") else Event.UNTAGGED)
    if old.get("access") != new.get("access"):
        events.append(Event.ACL_SET)
    if old.get("class") != new.get("class"):
        events.append(Event.TRANSITIONED)
    was, until = old.get("restored", 0), new.get("restored", 0)
    if was != until:  # an archived object can be read at once, so its restore is complete when it begins
        events += [Event.RESTORE_BEGUN, Event.RESTORED] if until else [Event.RESTORE_EXPIRED]
    storage_class = new.get("class", "")
    if not isinstance(storage_class, str) or type(until) is not int:
        return []
    return [ObjectChange(event, version, size, etag, storage_class, until) for event in events]
