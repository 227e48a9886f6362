"""Builds and parses object keys of the form KEY.conflict-REGION-ID.

When two regions write the same key concurrently, the write that loses may be kept under such a key.
"""

import re

CONFLICT_MARK = ".conflict-"
_ENDING = re.compile(r"[^/]+-[0-9a-f]{15}")


def conflict_suffix(region: str, dot: int) -> str:
    """Returns the key suffix for a losing write. `dot` is the write's unique timestamp."""
    return f"{CONFLICT_MARK}{region}-{dot:015x}"


def strip_conflict_suffixes(key: str) -> str | None:
    """Returns the key with all conflict suffixes removed, or None if it has none."""
    original = None
    while True:
        key, _, ending = key.rpartition(CONFLICT_MARK)
        if not key or not _ENDING.fullmatch(ending):
            return original
        original = key
