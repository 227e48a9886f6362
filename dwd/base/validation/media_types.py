"""Parses content types and matches them against allowlists.

Source: RFC 9110 sections 8.3 and 12.5.1; RFC 6839 (structured syntax suffixes: `image/svg+xml`).
"""

import re
from collections.abc import Iterable

from dwd.base.errors import InvalidArgument

TYPE_CHARACTERS_MAX = 255
_WORD = r"[A-Za-z0-9!#$&^_.+-]{1,127}"
_DECLARED = re.compile(rf"({_WORD}/{_WORD})[ \t]*(?:;.*)?", re.DOTALL)
_ALLOWED = re.compile(rf"\*/\*|{_WORD}/(?:\*|(?:\*\+)?{_WORD})")


def normalize_media_type(declared: str) -> str:
    """Returns the lowercase `type/subtype` without parameters, or "" if the content type is invalid."""
    match = _DECLARED.fullmatch(declared.strip())
    return match[1].lower() if match else ""


def parse_type_pattern(text: str) -> str:
    """Validates and lowercases an allowlist pattern: `image/png`, `image/*`, `application/*+json` or `*/*`.

    Raises InvalidArgument validation.media_type.
    """
    if len(text) > TYPE_CHARACTERS_MAX or _ALLOWED.fullmatch(text) is None:
        raise InvalidArgument(
            "validation.media_type",
            f"{text[:60]!r} is not a valid content type pattern",
            hint="use a value like image/png, image/*, application/*+json or */*",
            rule="content-type",
            allowed="image/png, image/*, application/*+json or */*",
        )
    return text.lower()


def is_allowed(media_type: str, allowed: Iterable[str]) -> bool:
    """Returns whether a pattern in `allowed` matches `media_type`, which must come from `normalize_media_type`."""
    kind, _, rest = media_type.partition("/")
    names = {media_type, f"{kind}/*", "*/*"}
    if "+" in rest:
        names.add(f"{kind}/*+{rest.rpartition('+')[2]}")
    return bool(rest) and not names.isdisjoint(allowed)
