"""Extracts the fields of an admin API call for the audit log, without secrets or object data.

Invariants:
* Fields of type bytes are never logged.
* A string field is logged only if `AUDITED` or a feature lists it. So a new field is withheld until someone reviews it.
* A job argument is logged only if `AUDITED_ARGUMENTS` or a feature lists it.
"""

import json
import re
from collections.abc import Mapping
from typing import Any

from google.protobuf.message import Message

from dwd.api.plugins.registry import AUDITED_FIELDS, AUDITED_JOB_ARGUMENTS
from dwd.base.redaction import REDACTED, SECRET_NAME, redact_text
from dwd.base.remarks import mask_secrets

AUDITED = frozenset(
    "access action after arguments block bucket "  # noqa: SIM905 - a list would take a line for each  # stored text
    "buckets consistency content_type criticality depot device encryption endpoint endpoints etag fingerprint hash "
    "holder hook id job keep key kind labels name named_key node nodes owner pace places plan_hash prefix profile rack "
    "reason region regions relearn_without remove_devices remove_nodes role rpo_guard s3_url schedule seen seen_etag "
    "strategy suffix tier types unset upload user value version voters zone "
    "access_key add_users audiences claims document groups issuer policies policy provider remove_users roles "
    "client_id default_version details inline_policies namespace rules scopes users".split()
)
AUDITED_ARGUMENTS = frozenset(
    """
    accounts at authority backup bucket convert criticality delete device drain drill every fallback foreign_writes
    from full group here instant node operators_minutes outward pace pages policy prefix profile rate reason region
    remote replace repo return sample seed serve shard speed successor there tier to to_bucket versions zone
    """.split()  # noqa: SIM905 - a list would take a line for each
)
"""The job arguments that may be logged.

Other arguments are not even logged by name. Callers choose the names, so an unknown name may itself be a secret.
"""
FREE_TEXT = frozenset({"comment", "note", "reason"})
ITEMS_MAX = 100
TEXT_CHARACTERS_MAX = 1_024
_SECRET = re.compile(rf"{SECRET_NAME}$", re.IGNORECASE)
_URL = re.compile(r"(://)(?:\S*@)?([^\s/?#]*)\S*")


def encode_audited_fields(message: Message) -> str:
    """Returns the fields that are set as JSON, redacting the values that must not be logged."""
    return json.dumps(_redact_message(message), ensure_ascii=False, separators=(",", ":"))


def _redact_message(message: Message) -> dict[str, object]:
    return {field.name: _redact_field(field, value) for field, value in message.ListFields()}


def _redact_field(field: Any, value: Any) -> object:
    if field.message_type is not None and field.message_type.GetOptions().map_entry:
        if not _is_audited(field):
            return REDACTED
        if field.name == "arguments":
            return _redact_arguments(value)
        names = sorted(value)[:ITEMS_MAX]
        return {
            _redact_string(name): REDACTED if _SECRET.search(str(name)) else _redact_string(value[name])
            for name in names
        }
    if not field.is_repeated:
        return _redact_value(field, value)
    items = [_redact_value(field, item) for item in value[:ITEMS_MAX]]
    return items if len(value) <= ITEMS_MAX else [*items, f"and {len(value) - ITEMS_MAX} more"]


def _redact_arguments(arguments: Mapping[str, str]) -> dict[str, str]:
    names = sorted((AUDITED_ARGUMENTS | AUDITED_JOB_ARGUMENTS).intersection(arguments))
    audited = {name: _redact_string(arguments[name], name) for name in names}
    others = len(arguments) - len(audited)
    return {**audited, REDACTED: f"{others} more"} if others else audited


def _redact_value(field: Any, value: Any) -> object:
    if isinstance(value, Message):
        return _redact_message(value)
    if isinstance(value, str | bytes):
        return _redact_string(value, field.name) if _is_audited(field) else REDACTED
    if field.enum_type is not None and value in field.enum_type.values_by_number:
        return field.enum_type.values_by_number[value].name
    return str(value) if isinstance(value, float) else value


def _is_audited(field: Any) -> bool:
    return (field.name in AUDITED or field.name in AUDITED_FIELDS) and not field.GetOptions().debug_redact


def _redact_string(value: object, name: str = "") -> str:
    """Truncates and redacts a value. A URL keeps only its scheme and host, because a webhook's path is secret."""
    if not isinstance(value, str):
        return str(value) if isinstance(value, int) else REDACTED
    text = _URL.sub(r"\1\2", value[:TEXT_CHARACTERS_MAX])
    return mask_secrets(text) if name in FREE_TEXT else redact_text(text)[0]
