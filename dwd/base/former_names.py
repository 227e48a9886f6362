"""Defines names that only code written for earlier releases uses.

Such code imports the names through the module paths in `former_paths.txt`.
"""

from __future__ import annotations

from dwd.base import escaping
from dwd.base.errors import VersionRefused
from dwd.base.limits import ORPHAN_GRACE_SECONDS
from dwd.base.releases import PREVIOUS_SERIES, SERIES, THIS_SERIES, require_not_later, series_for_active_version

BACKOFF_DOUBLINGS_MAX = 7
BYTES_PER_SECOND_MIN = 60_000
FORM_SECONDS = 10.0
PASS_SECONDS = ORPHAN_GRACE_SECONDS + 60.0
ROOM_SECONDS = 600.0
UNWANTED = "rich"


def require_in_window(version: int, what: str, *, series: str = "") -> None:
    """Raises VersionRefused unless the cluster's format `version` is of this or the previous release series."""
    require_not_later(version, what, series=series)
    if (finalized := series_for_active_version(version)) not in {PREVIOUS_SERIES, THIS_SERIES}:
        step = next(later.name for later in SERIES if later.follows == finalized.name)
        raise VersionRefused(
            "release.skipped",
            f"{what} is finalized at dwd {finalized.name}, which is more than one series older",
            hint=f"upgrade to {step}, and run `dwctl upgrade finalize` first",
        )


def visible(text: str, keep: str = "\n") -> str:
    """Escapes control characters, by default except for line feeds."""
    return escaping.escape_invisible(text, keep)


def printable(cell: str) -> str:
    """Returns a table cell as one line without control characters."""
    return cell if cell.isprintable() else escaping.escape_invisible(" ".join(cell.split()))
