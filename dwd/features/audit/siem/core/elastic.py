"""Builds Elasticsearch bulk requests. A record's hash is its document ID, so duplicates are harmlessly rejected.

Source: Elasticsearch Guide, "Bulk API" and "Failure store".
"""

import re
from base64 import b64encode
from collections.abc import Sequence

from dwd.base.formats.audit.records import Record
from dwd.features.audit.siem.core.events import ecs_event, json_line, json_object
from dwd.features.audit.siem.core.sinks import Receipt, Sink

_STORED_STATUSES = (200, 201, 409)


def path(sink: Sink) -> str:
    return f"/{sink.index}/_bulk?filter_path=items.*.status,items.*.error.type,items.*.failure_store"


def headers(sink: Sink, secret: str) -> dict[str, str]:
    basic = b64encode(f"{sink.user}:{secret}".encode()).decode()
    return {
        "Authorization": f"Basic {basic}" if sink.user else f"ApiKey {secret}",
        "Content-Type": "application/x-ndjson",
    }


def body(_: Sink, records: Sequence[Record], cluster: str) -> bytes:
    return b"".join(
        json_line({"create": {"_id": record.hash.hex()}}) + json_line(ecs_event(record, cluster)) for record in records
    )


def receipt(status: int, answer: bytes, count: int) -> Receipt:
    """Parses the response to a bulk request of `count` events, and returns how many were stored before any failure."""
    if status != 200:
        return Receipt(taken=0, failure=f"the server returned {status}", blames_event=status == 413)
    items = json_object(answer).get("items")
    if not isinstance(items, list) or len(items) != count:
        return Receipt(taken=0, failure="the server returned 200, but not a valid Elasticsearch response")
    for taken, item in enumerate(items):
        match item:
            case {"create": {"failure_store": "used"}}:  # the status is 201, but no search finds the event
                return Receipt(taken=taken, failure="the server put an event in its failure store", blames_event=True)
            case {"create": {"status": int(code)}} if code in _STORED_STATUSES:
                continue
            case {"create": {"status": int(code), "error": {"type": str(why)}}} if re.fullmatch("[a-z_]{1,64}", why):
                return Receipt(taken=taken, failure=f"the server rejected an event: {why}", blames_event=code == 400)
            case _:
                return Receipt(taken=taken, failure="the server did not acknowledge an event")
    return Receipt(taken=count)
