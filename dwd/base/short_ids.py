"""Resolves an ID that a user typed, either in full or shortened to a unique prefix."""

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument, NotFound

SHORT_CHARS_MIN = 4
"""The minimum length of an ID prefix. A shorter prefix may be a typo, which is dangerous in destructive commands."""
LISTED_MAX = 8


def resolve_id_prefix(wanted: str, known: Mapping[str, str], *, what: str, see: str) -> str:
    """Returns the ID in `known` that equals or starts with `wanted`.

    `known` maps IDs to display names, and `see` is the command that lists them. Raises NotFound, or InvalidArgument if
    the prefix is ambiguous or too short.
    """
    text = wanted.strip().lower()
    if text in known:
        return text
    matches = sorted(known_id for known_id in known if text and known_id.startswith(text))
    if not matches:
        raise NotFound(f"{what}.not_found", f"{what} {wanted[:63]!r} not found", hint=f"run `{see}` to list them")
    if len(text) < SHORT_CHARS_MIN:
        raise InvalidArgument(
            f"{what}.short_id",
            f"the ID prefix {text!r} is too short",
            hint=f"specify at least {SHORT_CHARS_MIN} characters",
        )
    if len(matches) > 1:
        listed = ", ".join(f"{match} ({known[match]})" if known[match] else match for match in matches[:LISTED_MAX])
        more = f" and {len(matches) - LISTED_MAX} more" if len(matches) > LISTED_MAX else ""
        raise InvalidArgument(
            f"{what}.ambiguous", f"{len(matches)} IDs start with {text}: {listed}{more}", hint="specify a longer prefix"
        )
    return matches[0]
