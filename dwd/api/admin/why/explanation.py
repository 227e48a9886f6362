"""What is told of a thing."""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.meta.core.control.events.commands import EventRow

RECOVER = "if a majority of a group's voters is permanently lost: dwctl cluster recover plan"


@frozen
class Reason:
    """`next` is empty where nobody has to do anything."""

    about: str
    waits_for: str
    next: str = ""


@frozen
class Explanation:
    """`what` the thing is, how it stands in a sentence, and what it waits for, if anything."""

    id: str
    what: str
    standing: str
    reasons: tuple[Reason, ...] = ()
    subjects: tuple[str, ...] = ()
    """Whose events tell how it came to this."""
    events: tuple[EventRow, ...] = ()
    """The latest of those, oldest first."""
