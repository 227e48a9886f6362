"""Lifecycle rules of a bucket: which objects expire, or change their storage class, and when.

A bucket keeps them as a document in the control group: JSON, in which what is at its default is left out.

    {"rules": [{"id": "logs", "filter": {"prefix": "logs/"}, "expires": {"days": 30}}], "small_objects": "..."}

Source: AWS, "Lifecycle configuration elements".
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import MISSING, fields, is_dataclass
from enum import Enum
from functools import lru_cache
from typing import Any

from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen

LIFECYCLE = "lifecycle"
"""The kind of a bucket's document that holds its rules."""


@frozen
class Tag:
    key: str
    value: str = ""


@frozen
class Filter:
    """Which objects a rule is for: those to whom all of this applies. `prefix` None: the rule names none."""

    prefix: str | None = None
    tags: tuple[Tag, ...] = ()
    larger_than: int | None = None
    smaller_than: int | None = None

    @property
    def looks_at_content(self) -> bool:
        """Whether more than the key counts: uploads and delete markers have neither tags nor a size."""
        return bool(self.tags) or self.larger_than is not None or self.smaller_than is not None

    def takes_key(self, key: str) -> bool:
        return key.startswith(self.prefix or "")

    def takes(self, key: str, size: int, tags: Mapping[str, str]) -> bool:
        return (
            self.takes_key(key)
            and (self.larger_than is None or size > self.larger_than)
            and (self.smaller_than is None or size < self.smaller_than)
            and all(tags.get(tag.key) == tag.value for tag in self.tags)
        )


@frozen
class When:
    """So many days after something, or at a time. Exactly one of them is given."""

    days: int | None = None
    unix_ms: int | None = None


@frozen
class Move:
    """A transition to another storage class. Of versions that are not current the `kept` newest stay as they are."""

    when: When
    storage_class: str
    kept: int = 0


@frozen
class Rule:
    """What is None or empty the rule does not ask for."""

    id: str
    enabled: bool = True
    filter: Filter = Filter()
    old_form: bool = False
    """It named its prefix outside of a filter, and is shown so."""
    expires: When | None = None
    """Of the current version: it goes, or a delete marker hides it where versions are kept."""
    sweeps_markers: bool | None = None
    """True: a delete marker goes once no version is left behind it."""
    moves: tuple[Move, ...] = ()
    noncurrent_days: int | None = None
    """Versions are deleted so long after another one took their place."""
    noncurrent_kept: int = 0
    """So many of them stay all the same, the newest."""
    noncurrent_moves: tuple[Move, ...] = ()
    abort_days: int | None = None
    """Uploads that were begun so long ago, and not completed, are given up."""


class SmallObjects(Enum):
    """Which transitions leave objects below 128 KiB where they are, unless a rule's filter speaks of sizes."""

    MOVE = ""
    STAY = "all_storage_classes_128K"
    STAY_BUT_FOR_ARCHIVES = "varies_by_storage_class"


@frozen
class Rules:
    rules: tuple[Rule, ...]
    small_objects: SmallObjects = SmallObjects.MOVE


NO_RULES = Rules(rules=())


def encode_rules(rules: Rules) -> bytes:
    return json.dumps(_plain(rules), separators=(",", ":"), ensure_ascii=False).encode()


@lru_cache(maxsize=256)
def decode_rules(document: bytes) -> Rules:
    """Read the rules of a document; NO_RULES from an empty one. Raises Corrupt."""
    if not document:
        return NO_RULES
    try:
        found = json.loads(document)
        rules = tuple(_rule(one) for one in found["rules"])
        return Rules(rules=rules, small_objects=SmallObjects(found.get("small_objects", "")))
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise Corrupt("objects.lifecycle_damaged", "the bucket's lifecycle configuration is corrupt") from error


def _plain(value: Any) -> Any:
    """Write a value as JSON has it, without what is at its default."""
    if isinstance(value, tuple):
        return [_plain(one) for one in value]
    if isinstance(value, Enum):
        return value.value
    if not is_dataclass(value):
        return value
    held = {one.name: (getattr(value, one.name), one.default) for one in fields(value)}
    return {name: _plain(found) for name, (found, default) in held.items() if default is MISSING or found != default}


def _rule(found: Mapping[str, Any]) -> Rule:
    made = {name: _READERS[name](value) if name in _READERS else value for name, value in found.items()}
    return Rule(**made)


def _filter(found: Mapping[str, Any]) -> Filter:
    tags = tuple(Tag(**tag) for tag in found.get("tags", ()))
    return Filter(**{**found, "tags": tags})


def _moves(found: list[Mapping[str, Any]]) -> tuple[Move, ...]:
    return tuple(Move(**{**move, "when": When(**move["when"])}) for move in found)


_READERS: Mapping[str, Callable[[Any], Any]] = {
    "filter": _filter,
    "expires": lambda found: When(**found),
    "moves": _moves,
    "noncurrent_moves": _moves,
}
