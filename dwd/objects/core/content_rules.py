"""Rules that a bucket has for what is stored in it, as the control group keeps them: a document of the bucket.

    {"form": 1, "max-size": 1048576, "types": ["image/*"], "key": "cats/.*", "plain-keys": true, "schema": "{...}"}

Rules go by these names everywhere: in commands, refusals and metrics. A rule that is not there allows everything.
"""

from __future__ import annotations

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
    """Left at its default a rule allows everything."""

    bytes_max: int = 0
    """Of an object."""
    types: tuple[str, ...] = ()
    """What an object may be declared as, and be."""
    key: str = ""
    """A pattern that matches every whole key."""
    plain_keys: bool = False
    """Keys are paths that are safe to make a file of, wherever and however often somebody decodes them."""
    schema: str = ""
    """JSON: the schema that the content of every object fits."""

    def changed(self) -> dict[str, Any]:
        """What is not at its default, by attribute."""
        return {attribute: value for attribute in _ATTRIBUTES.values() if (value := getattr(self, attribute))}


NO_RULES = ContentRules()


def encode_rules(rules: ContentRules) -> bytes:
    """Empty, which is no document, where there are none."""
    found = {name: value for name, attribute in _ATTRIBUTES.items() if (value := getattr(rules, attribute))}
    return json.dumps({"form": FORM, **found}, separators=(",", ":"), ensure_ascii=False).encode() if found else b""


def decode_rules(document: bytes) -> ContentRules:
    """Raises VersionRefused (a later form), Corrupt."""
    if not document:
        return NO_RULES
    try:
        found = json.loads(document)
        if found.pop("form") == FORM:
            values = {_ATTRIBUTES[name]: value for name, value in found.items()}
            return ContentRules(**{**values, "types": tuple(values.get("types", ()))})
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise Corrupt("objects.rules_damaged", "the bucket's validation rules are corrupt") from error
    raise VersionRefused("objects.rules_form", "the bucket has validation rules that this version does not support")


def without(rules: ContentRules, names: Iterable[str]) -> ContentRules:
    """`rules` less those of `names`. Raises InvalidArgument objects.no_such_rule."""
    defaults: dict[str, Any] = {}
    for name in names:
        if name not in _ATTRIBUTES:
            known = ", ".join(_ATTRIBUTES)
            raise InvalidArgument("objects.no_such_rule", f"unknown rule {name[:32]!r}", hint=f"use one of {known}")
        defaults[_ATTRIBUTES[name]] = getattr(NO_RULES, _ATTRIBUTES[name])
    return replace(rules, **defaults)
