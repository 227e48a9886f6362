"""Defines a bucket's content rules, which restrict the size, type, key and content of new objects.

The control Raft group stores them as a JSON document:

    {"form": 1, "max-size": 1048576, "types": ["image/*"], "key": "cats/.*", "plain-keys": true, "schema": "{...}"}

Commands, errors and metrics use the same rule names. An absent rule allows everything.
"""

import json
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from dwd.base.errors import Corrupt, InvalidArgument, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.units import KIB

FORM = 1
SCHEMA_BYTES_MAX = 64 * KIB
TYPES_MAX = 64

MAX_SIZE, TYPES, KEY, PLAIN_KEYS, SCHEMA = "max-size", "types", "key", "plain-keys", "schema"
_ATTRIBUTES = {
    MAX_SIZE: "bytes_max",
    TYPES: "types",
    KEY: "key",
    PLAIN_KEYS: "plain_keys",
    SCHEMA: "schema",
}


@frozen
class ContentRules:
    """The restrictions on a bucket's new objects. Each default allows everything."""

    bytes_max: int = 0
    """The maximum object size, or 0 for no limit."""
    types: tuple[str, ...] = ()
    """The allowed content types. Both the declared type and the type detected from the data are checked."""
    key: str = ""
    """A pattern that each key must match in full."""
    plain_keys: bool = False
    """Whether keys must be safe as file paths on any system, even after repeated decoding."""
    schema: str = ""
    """The JSON schema that each object's content must satisfy."""

    def get_non_default_rules(self) -> dict[str, Any]:
        """Returns the non-default rules by attribute name."""
        return {attribute: value for attribute in _ATTRIBUTES.values() if (value := getattr(self, attribute))}


NO_RULES = ContentRules()


def encode_rules(rules: ContentRules) -> bytes:
    """Encodes the rules as JSON. Without any rules the result is empty, which means no document."""
    fields = {name: value for name, attribute in _ATTRIBUTES.items() if (value := getattr(rules, attribute))}
    return json.dumps({"form": FORM, **fields}, separators=(",", ":"), ensure_ascii=False).encode() if fields else b""


def decode_rules(document: bytes) -> ContentRules:
    """Decodes a rules document. Raises Corrupt, or VersionRefused for a newer format."""
    if not document:
        return NO_RULES
    try:
        fields = json.loads(document)
        if fields.pop("form") == FORM:
            values = {_ATTRIBUTES[name]: value for name, value in fields.items()}
            return ContentRules(**{**values, "types": tuple(values.get("types", ()))})
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise Corrupt("objects.rules_damaged", "the bucket's validation rules are corrupt") from error
    raise VersionRefused("objects.rules_form", "the bucket has validation rules that this version does not support")


def reset_rules(rules: ContentRules, names: Iterable[str]) -> ContentRules:
    """Returns the rules with `names` reset to their defaults. Raises InvalidArgument objects.no_such_rule."""
    defaults: dict[str, Any] = {}
    for name in names:
        if name not in _ATTRIBUTES:
            known = ", ".join(_ATTRIBUTES)
            raise InvalidArgument("objects.no_such_rule", f"unknown rule {name[:32]!r}", hint=f"use one of {known}")
        defaults[_ATTRIBUTES[name]] = getattr(NO_RULES, _ATTRIBUTES[name])
    return replace(rules, **defaults)
