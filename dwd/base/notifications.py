"""Defines a bucket's notification rules, which say which events go to which webhook.

A webhook is an HTTP endpoint that an operator has registered under a name, with `dwctl remote add`. In S3's XML, it is
written as arn:dwd:webhook:::NAME. A path may follow the name, as in NAME/hooks/photos.

Source: AWS PutBucketNotificationConfiguration, "Event notification types and destinations".
"""

import hashlib
import json
import re
from collections.abc import Sequence
from dataclasses import asdict
from enum import StrEnum
from typing import Any

from dwd.base import gates
from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen

KIND = "notification"
"""The name under which a bucket's notification rules are stored among its other configurations."""
OUTBOX_VERSION = gates.NOTIFICATION_OUTBOX
"""The first cluster-wide format version (active version) at which metadata shards record every notification event."""
MINIO_WEBHOOK = "webhook:minio"
"""The access key ID that marks a remote as a receiver of MinIO's events. Its secret is the bearer token.

A rule cannot select this format, or any bucket owner could have an S3 remote's secret sent as a token.
"""
WEBHOOK_KEYS = frozenset({"webhook", MINIO_WEBHOOK})
"""The access key IDs of remotes whose address can have a path. In an S3 server's address, a path is a mistake."""
UNNAMED_WEBHOOK = "_"
"""The name that MinIO gives a target whose variables have no suffix."""
_MINIO_EVENTS = re.compile(
    r"s3:(Bucket(Created|Removed)(:\*)?|(ObjectAccessed|ObjectTransition|Replication|Scanner):(\*|\w+)"
    r"|ObjectCreated:(PutTagging|DeleteTagging|PutRetention|PutLegalHold)|ObjectRemoved:(NoOP|DeleteAllVersions))"
)
_CURSOR_CHARACTERS_MAX = 64
_EXACT_NAMES = b"\n"
"""A suffix that marks rules written since OUTBOX_VERSION.

The suffix is whitespace after the JSON, because release 1.1 would reject a new JSON field.
"""


class Event(StrEnum):
    """What may happen to an object."""

    PUT = "ObjectCreated:Put"
    POSTED = "ObjectCreated:Post"
    COPIED = "ObjectCreated:Copy"
    COMPLETED = "ObjectCreated:CompleteMultipartUpload"
    DELETED = "ObjectRemoved:Delete"
    MARKED = "ObjectRemoved:DeleteMarkerCreated"
    EXPIRED = "LifecycleExpiration:Delete"
    EXPIRY_MARKED = "LifecycleExpiration:DeleteMarkerCreated"
    TRANSITIONED = "LifecycleTransition"
    TAGGED = "ObjectTagging:Put"
    UNTAGGED = "ObjectTagging:Delete"
    ACL_SET = "ObjectAcl:Put"
    RESTORE_BEGUN = "ObjectRestore:Post"
    RESTORED = "ObjectRestore:Completed"
    RESTORE_EXPIRED = "ObjectRestore:Delete"


_NAMES = {event: frozenset({f"s3:{event}", f"s3:{event.partition(':')[0]}:*"}) for event in Event}
OFFERED = frozenset(name for names in _NAMES.values() for name in names)
"""The event names that a rule may use."""
OFFERED_BY_FEED = _NAMES[Event.PUT] | _NAMES[Event.COMPLETED] | _NAMES[Event.DELETED] | _NAMES[Event.MARKED]
"""The event names that a shard's change feed can tell apart."""


@frozen
class RequestOrigin:
    """The request that caused an event. `action` is the name of its operation, such as "CopyObject"."""

    action: str = ""
    principal: str = ""
    address: str = ""
    request_id: str = ""


@frozen
class Rule:
    """A notification rule.

    `form` is the name of the rule's XML element: TopicConfiguration, QueueConfiguration or CloudFunctionConfiguration.
    """

    rule_id: str
    form: str
    webhook: str
    events: tuple[str, ...]
    prefix: str = ""
    suffix: str = ""

    def matches(self, event: Event, key: str) -> bool:
        named = not _NAMES[event].isdisjoint(self.events)
        return named and key.startswith(self.prefix) and key.endswith(self.suffix)


def is_minio_event(name: str) -> bool:
    """Returns whether only MinIO has this event name. `mc` asks for some of them by default."""
    return _MINIO_EVENTS.fullmatch(name) is not None


def encode_rules(rules: Sequence[Rule]) -> bytes:
    """Encodes the rules for storage. Returns b"" if there are none."""
    text = json.dumps([asdict(rule) for rule in rules], separators=(",", ":"))
    return text.encode() + _EXACT_NAMES if rules else b""


def has_exact_names(kept: bytes) -> bool:
    """Returns whether the encoded rules distinguish all event names.

    Rules from release 1.1 do not: they treat copies and POSTs as puts, and expirations as removals.
    """
    return kept.endswith(_EXACT_NAMES)


def decode_rules(kept: bytes) -> tuple[Rule, ...]:
    """The inverse of `encode_rules`. Raises Corrupt."""
    try:
        return tuple(_decode_rule(fields) for fields in json.loads(kept or b"[]"))
    except (ValueError, TypeError, KeyError) as error:
        raise Corrupt("notifying.rules_damaged", "the bucket's notification rules cannot be read") from error


def cursor_name(webhook: str) -> str:
    """Returns the name under which the webhook's position in the change feed is stored.

    That is the webhook's name and path, or their SHA-256 if they are too long.
    """
    return webhook if len(webhook) <= _CURSOR_CHARACTERS_MAX else hashlib.sha256(webhook.encode()).hexdigest()


def _decode_rule(fields: dict[str, Any]) -> Rule:
    rule = Rule(**{**fields, "events": tuple(fields["events"])})
    for text in (rule.rule_id, rule.webhook, rule.prefix, rule.suffix, *rule.events):
        str.encode(text)  # raises for invalid strings: shards must not fail on it in the middle of a command
    return rule
