"""Defines the in-memory and stored forms of a bucket notification event in a shard's outbox."""

import json
from collections.abc import Sequence
from json.encoder import encode_basestring_ascii as quoted
from typing import NamedTuple

from dwd.base.notifications import Event, RequestOrigin

ORDINAL_BITS = 16
"""How many low bits of an event's queue position hold the event's sequence number within its log entry."""
ROW_OVERHEAD_BYTES = 32


class ObjectChange(NamedTuple):
    """What a command did to one object version.

    `origin` describes the request that caused the change. If it is None, the request of the current command is used.
    """

    event: Event
    version: int
    size: int = 0
    etag: str = ""
    storage_class: str = ""
    until_unix_ms: int = 0
    origin: RequestOrigin | None = None


class Details(NamedTuple):
    """The stored details of a notification event. `rule_ids` are the notification rules that matched.

    It is stored as a JSON array, so new fields may only be added at the end.
    """

    event: str
    rule_ids: Sequence[str]
    owner: str
    version: int
    size: int
    etag: str
    storage_class: str = ""
    until_unix_ms: int = 0
    principal: str = ""
    address: str = ""
    request_id: str = ""


def encode_details(
    event: Event, rule_ids: Sequence[str], owner: str, change: ObjectChange, origin: RequestOrigin
) -> str:
    """Encodes `Details` as a JSON array. It avoids the slower `json.dumps`, as every replica encodes every event."""
    _, version, size, etag, storage_class, until_unix_ms, _ = change
    return (
        f"[{quoted(event)},[{','.join(map(quoted, rule_ids))}],{quoted(owner)},{version},{size},{quoted(etag)},"
        f"{quoted(storage_class)},{until_unix_ms},{quoted(origin.principal)},{quoted(origin.address)},"
        f"{quoted(origin.request_id)}]"
    )


def decode_details(text: str) -> Details:
    return Details(*json.loads(text))


def make_creation_change(version: int, size: int, etag: str, part_count: int) -> ObjectChange:
    """Returns the change for a new object. `Outbox.record` adjusts its event type for a copy or a POST upload."""
    return ObjectChange(Event.COMPLETED if part_count else Event.PUT, version, size, etag)
