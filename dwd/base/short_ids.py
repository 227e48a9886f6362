"""Ids as people type them: whole, or so much of one that no other begins alike, as tables show them."""

from __future__ import annotations

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument, NotFound

SHORT_CHARS_MIN = 4
"""How much of an id must be said. Less is more likely a slip than an id, and verbs that remove things take ids."""
LISTED_MAX = 8


def chosen_id(wanted: str, known: Mapping[str, str], *, what: str, see: str) -> str:
    """The id of `known` that `wanted` is, or begins. `known` says what people call each; `see`: the command that lists
    them.

    Raises NotFound; InvalidArgument when several begin alike, listing them, or when too little was said.
    """
    text = wanted.strip().lower()
    if text in known:
        return text
    found = sorted(known_id for known_id in known if text and known_id.startswith(text))
    if not found:
        raise NotFound(f"{what}.not_found", f"{what} {wanted[:63]!r} not found", hint=f"run `{see}` to list them")
    if len(text) < SHORT_CHARS_MIN:
        raise InvalidArgument(
            f"{what}.short_id",
            f"the ID prefix {text!r} is too short",
            hint=f"specify at least {SHORT_CHARS_MIN} characters",
        )
    if len(found) > 1:
        listed = ", ".join(f"{one} ({known[one]})" if known[one] else one for one in found[:LISTED_MAX])
        more = f" and {len(found) - LISTED_MAX} more" if len(found) > LISTED_MAX else ""
        raise InvalidArgument(
            f"{what}.ambiguous", f"{len(found)} IDs start with {text}: {listed}{more}", hint="specify a longer prefix"
        )
    return found[0]
