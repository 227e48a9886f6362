"""Defines the lifecycle rules of a bucket: which objects expire, or change their storage class, and when.

The control Raft group stores them as a JSON document that omits default values:

    {"rules": [{"id": "logs", "filter": {"prefix": "logs/"}, "expires": {"days": 30}}], "small_objects": "..."}

Source: AWS, "Lifecycle configuration elements".
"""

import json
from collections.abc import Callable, Mapping
from dataclasses import MISSING, fields, is_dataclass
from enum import Enum
from functools import lru_cache
from typing import Any

from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen

LIFECYCLE = "lifecycle"
"""The name under which the lifecycle rules are stored among a bucket's configuration documents."""


@frozen
class Tag:
    key: str
    value: str = ""


@frozen
class Filter:
    """Selects the objects that meet all of these criteria. `prefix` is None if the rule specifies none."""

    prefix: str | None = None
    tags: tuple[Tag, ...] = ()
    larger_than: int | None = None
    smaller_than: int | None = None

    @property
    def tests_tags_or_size(self) -> bool:
        """Whether the filter tests tags or size, which uploads and delete markers do not have."""
        return bool(self.tags) or self.larger_than is not None or self.smaller_than is not None

    def matches_key(self, key: str) -> bool:
        return key.startswith(self.prefix or "")

    def matches(self, key: str, size: int, tags: Mapping[str, str]) -> bool:
        return (
            self.matches_key(key)
            and (self.larger_than is None or size > self.larger_than)
            and (self.smaller_than is None or size < self.smaller_than)
            and all(tags.get(tag.key) == tag.value for tag in self.tags)
        )


@frozen
class When:
    """When an action is due: either after a number of days, or at a fixed time."""

    days: int | None = None
    unix_ms: int | None = None


@frozen
class Move:
    """A transition to another storage class. The newest `kept` noncurrent versions are exempt."""

    when: When
    storage_class: str
    kept: int = 0


@frozen
class Rule:
    """One lifecycle rule. Actions that are None or empty are not configured."""

    id: str
    enabled: bool = True
    filter: Filter = Filter()
    old_form: bool = False
    """Whether the rule uses the legacy Prefix element outside a Filter. Clients get it back in that form."""
    expires: When | None = None
    """When the current version expires. It is deleted, or gets a delete marker in a versioned bucket."""
    sweeps_markers: bool | None = None
    """Whether to remove a delete marker once the key has no other versions."""
    moves: tuple[Move, ...] = ()
    noncurrent_days: int | None = None
    """The number of days after which a noncurrent version is deleted, counted from when it became noncurrent."""
    noncurrent_kept: int = 0
    """The number of newest noncurrent versions that are exempt from expiration."""
    noncurrent_moves: tuple[Move, ...] = ()
    abort_days: int | None = None
    """The number of days after which an incomplete upload is aborted, counted from its start."""


class SmallObjects(Enum):
    """Which transitions skip objects under 128 KiB. A size filter in the rule overrides this."""

    MOVE = ""
    STAY = "all_storage_classes_128K"
    STAY_BUT_FOR_ARCHIVES = "varies_by_storage_class"


@frozen
class Rules:
    rules: tuple[Rule, ...]
    small_objects: SmallObjects = SmallObjects.MOVE


NO_RULES = Rules(rules=())


def encode_rules(rules: Rules) -> bytes:
    return json.dumps(_to_json(rules), separators=(",", ":"), ensure_ascii=False).encode()


@lru_cache(maxsize=256)
def decode_rules(document: bytes) -> Rules:
    """Decodes a lifecycle document, or returns NO_RULES for an empty one. Raises Corrupt."""
    if not document:
        return NO_RULES
    try:
        parsed = json.loads(document)
        rules = tuple(_decode_rule(entry) for entry in parsed["rules"])
        return Rules(rules=rules, small_objects=SmallObjects(parsed.get("small_objects", "")))
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise Corrupt("objects.lifecycle_damaged", "the bucket's lifecycle configuration is corrupt") from error


def _to_json(value: Any) -> Any:
    """Converts a value to JSON types, omitting fields with default values."""
    if isinstance(value, tuple):
        return [_to_json(element) for element in value]
    if isinstance(value, Enum):
        return value.value
    if not is_dataclass(value):
        return value
    attributes = {field.name: (getattr(value, field.name), field.default) for field in fields(value)}
    return {
        name: _to_json(actual)
        for name, (actual, default) in attributes.items()
        if default is MISSING or actual != default
    }


def _decode_rule(entry: Mapping[str, Any]) -> Rule:
    arguments = {name: _READERS[name](value) if name in _READERS else value for name, value in entry.items()}
    return Rule(**arguments)


def _decode_filter(entry: Mapping[str, Any]) -> Filter:
    tags = tuple(Tag(**tag) for tag in entry.get("tags", ()))
    return Filter(**{**entry, "tags": tags})


def _decode_moves(entries: list[Mapping[str, Any]]) -> tuple[Move, ...]:
    return tuple(Move(**{**move, "when": When(**move["when"])}) for move in entries)


_READERS: Mapping[str, Callable[[Any], Any]] = {
    "filter": _decode_filter,
    "expires": lambda entry: When(**entry),
    "moves": _decode_moves,
    "noncurrent_moves": _decode_moves,
}
