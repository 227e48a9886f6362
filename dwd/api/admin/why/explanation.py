"""The result types of `dwctl why`."""

from dwd.base.frozen import frozen
from dwd.base.rescue_hint import WITHOUT_KEY
from dwd.meta.core.control.events.commands import EventRow

RECOVER = f"if a majority of a group's voters is permanently lost: dwctl cluster recover plan # {WITHOUT_KEY}"


@frozen
class Reason:
    """One thing that a resource is waiting for. `next` is the suggested action, or empty if none is needed."""

    about: str
    waits_for: str
    next: str = ""


@frozen
class Explanation:
    """A resource's kind (`what`), its status (`standing`), and what it is waiting for."""

    id: str
    what: str
    standing: str
    reasons: tuple[Reason, ...] = ()
    subjects: tuple[str, ...] = ()
    """The resources whose cluster events are relevant, as tags such as "node/n3"."""
    events: tuple[EventRow, ...] = ()
    """The latest events about those subjects, oldest first."""
    silent_nodes: tuple[str, ...] = ()
    """The nodes whose part of the answer is missing."""
