"""Converts audit records to Elastic Common Schema events, which Splunk and syslog also receive.

Source: Elastic Common Schema 8.11, "Event", "User", "Source" and "Observer" fields. Other fields go under `dwd`.
"""

import json
from dataclasses import replace
from typing import Any

from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome, encode_event
from dwd.base.formats.audit.records import Record
from dwd.base.ids import hex_id
from dwd.base.version import VERSION
from dwd.objects.s3protocol.dates import iso_date

ECS_VERSION = "8.11.0"
_CATEGORIES = {
    Kind.ADMIN: ("configuration", "change"),
    Kind.SIGN_IN: ("authentication", "info"),
    Kind.KEY_USE: ("authentication", "start"),
    Kind.READ: ("file", "access"),
    Kind.WRITE: ("file", "change"),
    Kind.SYSTEM: ("configuration", "info"),
}
_OUTCOMES = {Outcome.OK: "success", Outcome.BEGUN: "unknown", Outcome.REFUSED: "failure", Outcome.FAILED: "failure"}
_OWN = ("kind", "outcome", "door", "credential", "certificate", "bucket", "target", "request_id", "purpose")
_LONG = ("before", "after", "detail")


def is_finding(act: AuditEvent) -> bool:
    return act.kind is Kind.SYSTEM and act.action.startswith("security:")


def ecs_event(record: Record, cluster: str) -> dict[str, Any]:
    audited = record.act
    category, kind = ("intrusion_detection", "info") if is_finding(audited) else _CATEGORIES[audited.kind]
    event: dict[str, Any] = {
        "@timestamp": iso_date(audited.at_ms),
        "ecs": {"version": ECS_VERSION},
        "message": " ".join(
            filter(
                None, (audited.user or audited.address, audited.action, audited.bucket, audited.outcome, audited.code)
            )
        ),
        "event": {
            "kind": "alert" if is_finding(audited) else "event",
            "category": [category],
            "type": [kind],
            "action": audited.action,
            "outcome": _OUTCOMES[audited.outcome],
            "dataset": "dwd.audit",
            "sequence": record.sequence,
            "hash": record.hash.hex(),
        },
        "observer": {"product": "dwd", "version": VERSION, "name": hex_id(record.node)},
        "dwd": {"cluster": cluster} | {name: text for name in (*_OWN, *_LONG) if (text := getattr(audited, name))},
    }
    if audited.user:
        event["user"] = {"name": audited.user}
    if audited.address:
        event["source"] = {"ip": audited.address.partition("%")[0]}
    if audited.code:
        event["error"] = {"code": audited.code}
    return event


def shorten_record(record: Record) -> Record:
    """Returns a minimal substitute for a record that a sink rejects. It keeps the sequence number and hash."""
    event = record.act
    detail = "the sink rejected the full record; see the audit log"
    brief = AuditEvent(
        at_ms=event.at_ms, kind=event.kind, outcome=event.outcome, action=event.action[:64], detail=detail
    )
    return replace(record, body=encode_event(brief))


def json_line(document: object) -> bytes:
    return json.dumps(document, separators=(",", ":")).encode() + b"\n"


def json_object(answer: bytes) -> dict[str, Any]:
    """Parses a response as a JSON object, or returns an empty one if that fails."""
    try:
        document = json.loads(answer)
    except ValueError, RecursionError:
        return {}
    return document if isinstance(document, dict) else {}
