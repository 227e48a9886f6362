"""A record of the trail as an event with the fields of the Elastic Common Schema. Splunk and syslog get the same.

Source: Elastic Common Schema 8.11, "Event", "User", "Source" and "Observer" fields. What it lacks stands below `dwd`.
"""

from __future__ import annotations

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
    act = record.act
    category, kind = ("intrusion_detection", "info") if is_finding(act) else _CATEGORIES[act.kind]
    event: dict[str, Any] = {
        "@timestamp": iso_date(act.at_ms),
        "ecs": {"version": ECS_VERSION},
        "message": " ".join(filter(None, (act.user or act.address, act.action, act.bucket, act.outcome, act.code))),
        "event": {
            "kind": "alert" if is_finding(act) else "event",
            "category": [category],
            "type": [kind],
            "action": act.action,
            "outcome": _OUTCOMES[act.outcome],
            "dataset": "dwd.audit",
            "sequence": record.sequence,
            "hash": record.hash.hex(),
        },
        "observer": {"product": "dwd", "version": VERSION, "name": hex_id(record.node)},
        "dwd": {"cluster": cluster} | {name: text for name in (*_OWN, *_LONG) if (text := getattr(act, name))},
    }
    if act.user:
        event["user"] = {"name": act.user}
    if act.address:
        event["source"] = {"ip": act.address.partition("%")[0]}
    if act.code:
        event["error"] = {"code": act.code}
    return event


def shortened(record: Record) -> Record:
    """Returns what is sent in the place of a record that a sink objects to. It still has the number and the hash."""
    act = record.act
    detail = "the sink rejected the full record; see the audit log"
    brief = AuditEvent(at_ms=act.at_ms, kind=act.kind, outcome=act.outcome, action=act.action[:64], detail=detail)
    return replace(record, body=encode_event(brief))


def json_line(document: object) -> bytes:
    return json.dumps(document, separators=(",", ":")).encode() + b"\n"


def json_object(answer: bytes) -> dict[str, Any]:
    """Returns an empty object for an answer that holds none."""
    try:
        found = json.loads(answer)
    except (ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}
