"""Converts between a bucket's fields in a cluster configuration file and the bucket's stored configuration documents.

Such a document holds one setting, such as the lifecycle or CORS rules. The conversion uses the parsers of the S3 API.
"""

import json
from collections.abc import Callable, Mapping
from dataclasses import asdict
from typing import Any

from pydantic import SecretStr

from dwd.api.admin.kinds.fields import (
    explain_without_xml,
)
from dwd.api.admin.kinds.handler import InvalidField, reveal_secret
from dwd.api.s3.core import access_lines, cors, lifecycle, notifications, object_lock, tagging
from dwd.api.s3.website import configuration as website
from dwd.base import notifications as stored_notifications
from dwd.base.cluster_file.s3_documents import LIST_ITEMS, Cors, Lifecycle, Website, format_object_lock, format_xml
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.json_form import to_json
from dwd.base.validation.media_types import parse_type_pattern
from dwd.base.work import run_to_completion
from dwd.features.apply.buckets import model
from dwd.objects.access.acl import Acl, Grant, Group, explicit_acl
from dwd.objects.access.stored_format import ACL, encode_acl, parse_bucket_rules
from dwd.objects.core import content_rules, encryption_options, lifecycle_rules
from dwd.objects.core import object_lock as stored_lock
from dwd.objects.s3protocol.xml_read import Element, parse_document

_LISTS = {item: name for name, item in LIST_ITEMS.items()}
_GROUPS = {group.value: group for group in Group}


@frozen(kw_only=False)
class Codec:
    kind: str
    encode: Callable[[Any], bytes]
    """Converts a field's value to its stored document. Raises InvalidArgument."""
    decode: Callable[[bytes], Any]


def format_json(value: object) -> str:
    return "" if value is None else json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def build_acl(grants: tuple[model.AclGrant, ...]) -> Acl:
    return explicit_acl(Grant(_GROUPS.get(grant.grantee, grant.grantee), grant.permission) for grant in grants)


def encode_notifications(entry: model.Bucket) -> bytes:
    """Returns the stored form of the notification rules.

    Raises InvalidArgument. The error never quotes a webhook's path, which may be a secret.
    """
    lines = [
        line.strip().partition("=/") for line in reveal_secret(entry.notification_paths).splitlines() if line.strip()
    ]
    paths = {rule_id: f"/{path}" for rule_id, separator, path in lines if separator}
    if len(paths) != len(lines) or any("/" in rule.remote for rule in entry.notifications or ()):
        hint = "put paths only into the secret notification_paths, one line of ID=/PATH each"
        raise InvalidField("notifications", "invalid path of a webhook", hint=hint)
    rules = [
        stored_notifications.Rule(
            rule_id=rule.id,
            form=f"{rule.type}Configuration",
            webhook=rule.remote + paths.get(rule.id, ""),
            events=rule.events,
            prefix=rule.prefix,
            suffix=rule.suffix,
        )
        for rule in entry.notifications or ()
    ]
    try:
        return stored_notifications.encode_rules(
            run_to_completion(notifications.read_rules(notifications.rules_document(rules)))
        )
    except InvalidArgument as error:
        raise InvalidField(
            "notifications", explain_without_xml(error), hint="see docs/s3.md#bucket-notifications"
        ) from None


def decode_notifications(document: bytes) -> dict[str, Any]:
    """Returns the rules and the webhook paths as separate fields, because a path may be a secret."""
    rules, paths = [], []
    for rule in stored_notifications.decode_rules(document):
        remote, slash, path = rule.webhook.partition("/")
        fields = {"id": rule.rule_id, "remote": remote, "type": rule.form.removesuffix("Configuration")}
        filters = {"events": rule.events, "prefix": rule.prefix, "suffix": rule.suffix}
        rules.append(model.Notification.model_validate(fields | filters))
        if slash:
            paths.append(f"{rule.rule_id}=/{path}")
    return {"notifications": tuple(rules) or None, "notification_paths": SecretStr("\n".join(paths)) if paths else None}


def _parse_xml(document: bytes, root: str) -> Any:
    return _convert_element(run_to_completion(parse_document(document, root)))


def _convert_element(element: Element) -> Any:
    if element.name == "RoutingRules":
        return [_convert_element(child) for child in element.children]
    if not element.children and element.name != "Filter":
        return element.text
    fields: dict[str, Any] = {}
    for child in element.children:
        if child.name in _LISTS and element.name != "Filter":
            fields.setdefault(_LISTS[child.name], []).append(_convert_element(child))
        else:
            fields[child.name] = _convert_element(child)
    return fields


def _encode_lifecycle(value: Lifecycle) -> bytes:
    if not value.Rules:
        return b""
    rules = run_to_completion(lifecycle.read_lifecycle(value.to_xml().encode()))
    small_objects = lifecycle_rules.SmallObjects(value.TransitionDefaultMinimumObjectSize)
    return lifecycle_rules.encode_rules(lifecycle_rules.Rules(rules=rules, small_objects=small_objects))


def _decode_lifecycle(document: bytes) -> Lifecycle:
    rules = lifecycle_rules.decode_rules(document)
    fields = _parse_xml(run_to_completion(lifecycle.lifecycle_document(rules)), Lifecycle.root)
    return Lifecycle.model_validate({**fields, "TransitionDefaultMinimumObjectSize": rules.small_objects.value})


def _encode_lock(lock: model.ObjectLock) -> bytes:
    if bool(lock.days) + bool(lock.years) != bool(lock.mode):
        hint = "write {mode: governance, days: 30}, or {} for no default retention"
        raise InvalidField("object_lock", "a retention needs a mode, and either days or years", hint=hint)
    document = format_object_lock(lock.mode, days=lock.days, years=lock.years)
    return stored_lock.encode_rule(run_to_completion(object_lock.read_rule(document.encode())))


def _decode_lock(document: bytes) -> model.ObjectLock:
    rule = stored_lock.decode_rule(document)
    fields = {"mode": rule.mode.name.lower(), rule.unit: rule.count} if rule and rule.count else {}
    return model.ObjectLock.model_validate(fields)


def _decode_acl(document: bytes) -> tuple[model.AclGrant, ...]:
    return tuple(
        model.AclGrant(
            grantee=grant.grantee.value if isinstance(grant.grantee, Group) else grant.grantee,
            permission=grant.permission,
        )
        for grant in run_to_completion(parse_bucket_rules("", "", {ACL: document})).acl
    )


def format_tags(tags: Mapping[str, str]) -> str:
    return format_xml("Tagging", {"TagSet": {"Tags": [{"Key": key, "Value": value} for key, value in tags.items()]}})


def _encode_rules(rules: model.ObjectRules) -> bytes:
    types, schema = tuple(map(parse_type_pattern, rules.types)), format_json(rules.json_schema)
    if len(types) > content_rules.TYPES_MAX or len(schema.encode()) > content_rules.SCHEMA_BYTES_MAX:
        hint = f"use at most {content_rules.TYPES_MAX} types and {content_rules.SCHEMA_BYTES_MAX:,} bytes of schema"
        raise InvalidField("rules", "the rules are too large", hint=hint)
    return content_rules.encode_rules(
        content_rules.ContentRules(
            bytes_max=rules.max_size, types=types, key=rules.key, plain_keys=rules.plain_keys, schema=schema
        )
    )


def _decode_rules(document: bytes) -> model.ObjectRules:
    fields = asdict(content_rules.decode_rules(document))
    max_size, schema = fields.pop("bytes_max"), json.loads(fields.pop("schema") or "null")
    return model.ObjectRules(max_size=max_size, json_schema=schema, **fields)


CODECS = {
    "object_lock": Codec("object-lock", _encode_lock, _decode_lock),
    "acl": Codec(ACL, lambda grants: encode_acl(build_acl(grants)), _decode_acl),
    "policy": Codec("policy", lambda policy: format_json(policy).encode(), json.loads),
    "lifecycle": Codec("lifecycle", _encode_lifecycle, _decode_lifecycle),
    "cors": Codec(
        "cors",
        lambda value: (
            cors.encode_rules(run_to_completion(cors.read_rules(value.to_xml().encode()))) if value.CORSRules else b""
        ),
        lambda stored: Cors(**_parse_xml(cors.rules_document(cors.decode_rules(stored)), Cors.root)),
    ),
    "website": Codec(
        website.KIND,
        lambda value: to_json(run_to_completion(website.read_website(value.to_xml().encode()))),
        lambda stored: Website(**_parse_xml(website.website_document(website.decode_website(stored)), Website.root)),
    ),
    "tags": Codec(
        "tagging",
        lambda tags: tagging.encode_tags(
            run_to_completion(tagging.read_tags(format_tags(tags).encode(), tagging.BUCKET_TAGS_MAX))
        ),
        lambda stored: dict(sorted(tagging.decode_tags(stored).items())),
    ),
    "logging": Codec(
        access_lines.KIND,
        lambda value: access_lines.encode_target(access_lines.LogTarget(**dict(value))),
        model.AccessLogging.model_validate_json,
    ),
    "encryption_options": Codec(
        encryption_options.ENCRYPTION_OPTIONS,
        lambda value: encryption_options.encode_options(encryption_options.EncryptionOptions(**dict(value))),
        model.KmsOptions.model_validate_json,
    ),
    "rules": Codec("rules", _encode_rules, _decode_rules),
}
"""Maps each bucket field that is stored as its own document to the codec for that document."""
