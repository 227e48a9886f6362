"""Detects path traversal in S3 keys and in names that may become file paths.

Source: AWS "Naming Amazon S3 objects". Read from left to right, a valid key never has more `..` elements than ordinary
elements. The alternative encodings are from OWASP "Path traversal".
"""

import unicodedata
from urllib.parse import unquote

from dwd.base.validation.rules import NO_CONTROLS, UTF8, Rule

DECODINGS_MAX = 4
"""The limit on rounds of percent-decoding. A name that still changes in the last round is rejected."""

_RESERVED_ON_WINDOWS = frozenset(
    {"con", "prn", "aux", "nul", *(f"{port}{number}" for port in ("com", "lpt") for number in "123456789")}
)


def stays_below_root(path: str) -> bool:
    """Returns whether `path` stays below its root, by the rule that AWS uses."""
    if ".." not in path:
        return True
    depth = 0
    for element in path.split("/"):
        if element == "..":
            depth -= 1
            if depth < 0:
                return False
        elif element not in {"", "."}:
            depth += 1
    return True


def is_plain_path(path: str) -> bool:
    """Returns whether `path` names one file below a directory on every system, even after repeated percent-decoding.

    It must have no empty, `.` or `..` element, backslash, drive letter, control character or device name.
    """
    for _ in range(DECODINGS_MAX):
        if not _is_plain(path):
            return False
        decoded = unquote(path, errors="surrogateescape")
        if decoded == path:
            return True
        path = decoded
    return False


def _is_plain(path: str) -> bool:
    # Some systems take look-alikes for the real thing: a full-width stop is a stop after normalisation.
    path = unicodedata.normalize("NFKC", path)
    if not path or "\\" in path or ":" in path or not (NO_CONTROLS.holds(path) and UTF8.holds(path)):
        return False
    elements = path.removesuffix("/").split("/")
    return all(
        element.strip(". ") and element.partition(".")[0].strip().lower() not in _RESERVED_ON_WINDOWS
        for element in elements
    )


STAYS_BELOW = Rule(
    name="traversal", allowed="a path whose .. elements stay below its root: a/../b, not ../b", holds=stays_below_root
)
PLAIN_PATH = Rule(
    name="traversal",
    allowed="a path that is safe as a file name: no . or .. element, backslash or colon, even after decoding",
    holds=is_plain_path,
)
