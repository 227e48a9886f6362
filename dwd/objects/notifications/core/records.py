"""Builds webhook messages. Source: AWS, "Event message structure", versions 2.1 and 2.3."""

import json
from collections.abc import Iterable
from typing import NamedTuple
from urllib.parse import quote_plus

from dwd.base.ids import Stamp, stamp_ms
from dwd.base.notifications import Event
from dwd.blocks.placement.core.classes import STANDARD
from dwd.meta.core.shard.outbox.rows import Details
from dwd.objects.core.names import version_name
from dwd.objects.s3protocol.dates import iso_date

SERVICE = "s3.amazonaws.com"
"""The principal and source address of events that no request caused. Parsers of AWS events expect this value."""

_VERSION_2_1_EVENTS = ("ObjectCreated:", "ObjectRemoved:", Event.RESTORE_BEGUN, Event.RESTORED)
_REMOVALS = ("ObjectRemoved:", "LifecycleExpiration:")


class ObjectEvent(NamedTuple):
    """One event of one object. `sequence` is the log index of the command that caused it."""

    bucket: str
    key: str
    sequence: int
    stamp: Stamp
    details: Details


def encode_event_message(events: Iterable[ObjectEvent], region: str) -> bytes:
    """Returns the JSON body of a webhook request, with a record for each event and each rule that matches it."""
    records = [_build_record(event, rule_id, region) for event in events for rule_id in event.details.rule_ids]
    return json.dumps({"Records": records}, separators=(",", ":"), check_circular=False).encode()


def _build_record(event: ObjectEvent, rule_id: str, region: str) -> dict[str, object]:
    details, sequencer = event.details, f"{event.sequence:016X}"
    subject: dict[str, object] = {"key": quote_plus(event.key, safe="/"), "sequencer": sequencer}
    if not details.event.startswith(_REMOVALS):
        subject |= {"size": details.size, "eTag": details.etag}
    if version := version_name(details.version):
        subject["versionId"] = version
    request_id = details.request_id or sequencer
    bucket = {
        "name": event.bucket,
        "ownerIdentity": {"principalId": details.owner},
        "arn": f"arn:aws:s3:::{event.bucket}",
    }
    record: dict[str, object] = {
        "eventVersion": "2.1" if details.event.startswith(_VERSION_2_1_EVENTS) else "2.3",
        "eventSource": "aws:s3",
        "awsRegion": region,
        "eventTime": iso_date(stamp_ms(event.stamp)),
        "eventName": details.event,
        "userIdentity": {"principalId": details.principal or SERVICE},
        "requestParameters": {"sourceIPAddress": details.address or SERVICE},
        "responseElements": {"x-amz-request-id": request_id, "x-amz-id-2": request_id},
        "s3": {"s3SchemaVersion": "1.0", "configurationId": rule_id, "bucket": bucket, "object": subject},
    }
    storage_class = details.storage_class or STANDARD
    if details.event == Event.TRANSITIONED:
        record["lifecycleEventData"] = {"transitionEventData": {"destinationStorageClass": storage_class}}
    elif details.event == Event.RESTORED:
        restore = {
            "lifecycleRestorationExpiryTime": iso_date(details.until_unix_ms),
            "lifecycleRestoreStorageClass": storage_class,
        }
        record["glacierEventData"] = {"restoreEventData": restore}
    return record
