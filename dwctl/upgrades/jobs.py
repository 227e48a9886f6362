"""Names the jobs of an upgrade, and adds the next step to their errors."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from dwd.base.errors import DwError

ROLL, ROLLBACK = "upgrade.roll", "upgrade.rollback"
_HINTS = {
    "upgrade.rolled_back": (
        "the nodes are back on the previous release; run `dwctl events --since 1h` to see what happened"
    ),
    "upgrade.stopped": "see `dwctl upgrade status`, then run `dwctl upgrade resume` or `dwctl upgrade rollback`",
}


@contextmanager
def hint_at_next_step() -> Iterator[None]:
    """Encloses a command that follows an upgrade or a rollback."""
    try:
        yield
    except DwError as error:
        error.hint = _HINTS.get(error.code, error.hint)
        raise
