"""Content types: as clients declare them, and as lists of allowed ones name them.

Source: RFC 9110 sections 8.3 and 12.5.1; RFC 6839 (structured syntax suffixes: `image/svg+xml`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from dwd.base.errors import InvalidArgument

TYPE_CHARACTERS_MAX = 255
_WORD = r"[A-Za-z0-9!#$&^_.+-]{1,127}"
_DECLARED = re.compile(rf"({_WORD}/{_WORD})[ \t]*(?:;.*)?", re.DOTALL)
_ALLOWED = re.compile(rf"\*/\*|{_WORD}/(?:\*|(?:\*\+)?{_WORD})")


def essence(declared: str) -> str:
    """`type/subtype` in lower case without parameters; empty for what is no content type."""
    found = _DECLARED.fullmatch(declared.strip())
    return found[1].lower() if found else ""


def check_allowed(text: str) -> str:
    """An entry of a list of allowed types (`image/png`, `image/*`, `application/*+json`, `*/*`) in lower case.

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
    """Whether one entry of `allowed` names `media_type`, which is an essence."""
    kind, _, rest = media_type.partition("/")
    names = {media_type, f"{kind}/*", "*/*"}
    if "+" in rest:
        names.add(f"{kind}/*+{rest.rpartition('+')[2]}")
    return bool(rest) and not names.isdisjoint(allowed)
