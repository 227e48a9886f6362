"""Builds webhook messages in MinIO's format. Source: the messages of MinIO's release 2025-01-20."""

import json
from collections.abc import Callable
from urllib.parse import quote_plus

from dwd.base.ids import stamp_ms
from dwd.base.notifications import Event
from dwd.objects.core.names import version_name
from dwd.objects.notifications.core.records import ObjectEvent
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.values import ObjectHeaders

_NAMES: dict[str, str] = {
    Event.TAGGED: "ObjectCreated:PutTagging",
    Event.UNTAGGED: "ObjectCreated:DeleteTagging",
    Event.EXPIRED: Event.DELETED,
    Event.EXPIRY_MARKED: Event.MARKED,
    Event.TRANSITIONED: "ObjectTransition:Complete",
}


def encode_minio_message(event: ObjectEvent, region: str, headers: ObjectHeaders | None = None) -> bytes:
    """Returns the JSON body for one event. `headers` are those of its object, if that still exists."""
    record = _build_record(event, region, headers)
    message = {"EventName": record["eventName"], "Key": f"{event.bucket}/{event.key}", "Records": [record]}
    return json.dumps(message, separators=(",", ":")).encode()


def encode_minio_line(event: ObjectEvent, region: str, headers: ObjectHeaders | None) -> bytes:
    """Returns the line that tells a listener of one event. Unlike in a webhook's message, the key is not escaped."""
    record = _build_record(event, region, headers, escape=str)
    return json.dumps({"Records": [record]}, separators=(",", ":")).encode() + b"\n"


def _build_record(
    event: ObjectEvent, region: str, headers: ObjectHeaders | None, escape: Callable[[str], str] = quote_plus
) -> dict[str, object]:
    details, sequencer = event.details, f"{event.sequence:016X}"
    name, request_id = f"s3:{_NAMES.get(details.event, details.event)}", details.request_id or sequencer
    subject: dict[str, object] = {"key": escape(event.key), "sequencer": sequencer}
    if not name.startswith("s3:ObjectRemoved:"):
        subject |= {"size": details.size, "eTag": details.etag, **_describe_metadata(headers or ObjectHeaders())}
    if version := version_name(details.version):
        subject["versionId"] = version
    bucket = {
        "name": event.bucket,
        "ownerIdentity": {"principalId": details.owner},
        "arn": f"arn:aws:s3:::{event.bucket}",
    }
    return {
        "eventVersion": "2.0",
        "eventSource": "minio:s3",
        "awsRegion": region,
        "eventTime": iso_date(stamp_ms(event.stamp)),
        "eventName": name,
        "userIdentity": {"principalId": details.principal},
        "requestParameters": {"principalId": details.principal, "region": region, "sourceIPAddress": details.address},
        "responseElements": {"x-amz-request-id": request_id, "x-amz-id-2": request_id},
        "s3": {"s3SchemaVersion": "1.0", "configurationId": "Config", "bucket": bucket, "object": subject},
        "source": {"host": details.address, "port": "", "userAgent": ""},
    }


def _describe_metadata(headers: ObjectHeaders) -> dict[str, object]:
    user = {"X-Amz-Meta-" + "-".join(map(str.capitalize, name.split("-"))): text for name, text in headers.user.items()}
    return {
        "contentType": headers.content_type,
        "userMetadata": {**user, **headers.system, "content-type": headers.content_type},
    }
