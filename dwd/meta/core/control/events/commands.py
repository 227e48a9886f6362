"""Events as values, the command that records one, and the questions about them."""

from __future__ import annotations

from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.meta.core.query import Query

PAGE_MAX = 1_000


class Severity(IntEnum):
    INFO = 0
    WARNING = 1
    """Something failed or went away."""


@frozen
class Cause:
    """Names the latest event that is `about` a subject (empty: any) and of one of the `kinds` (none: any).

    A kind also stands for those below it: "node" for "node.down". `within_ms` 0 accepts an event of any age.
    """

    about: str = ""
    kinds: tuple[str, ...] = ()
    within_ms: int = 0


@frozen
class RecordEvent:
    """Adds an event to the history. Receipt.count: its number; Receipt.existed: one with this `key` is there already.

    Too long a text is cut. Refused: InvalidArgument event.kind, event.subjects.
    """

    kind: str
    """Lower case with dots, the thing first: "node.down"."""
    text: str
    """One sentence without a full stop."""
    about: tuple[str, ...] = ()
    """Subjects, as `dwd.base.subjects` names them."""
    severity: Severity = Severity.INFO
    causes: tuple[Cause, ...] = ()
    """The first of these that names an event gives the cause. Without one, a job that sent the command is the cause."""
    by: str = ""
    """Who asked for it."""
    key: str = ""
    """Makes it safe to record again. A job needs none: it records one event of a kind about the same subjects."""


@frozen
class EventRow:
    """One event. Numbers rise by one in the order of the control group's log; `cause` is a lower number, or 0."""

    event: int
    unix_ms: int
    kind: str
    text: str
    about: tuple[str, ...]
    severity: Severity
    cause: int
    by: str


@frozen
class EventsAnswer:
    """`events` are in their order. `oldest` and `newest` are the ends of the whole history, 0 while it is empty."""

    events: tuple[EventRow, ...] = ()
    more: bool = False
    oldest: int = 0
    newest: int = 0


@frozen
class ListEvents(Query[EventsAnswer]):
    """Asks for the first events that fit every condition, or with `latest` for the last ones."""

    after: int = 0
    before: int = 0
    """0: up to the newest."""
    since_unix_ms: int = 0
    about: tuple[str, ...] = ()
    """An event has to be about all of these."""
    kinds: tuple[str, ...] = ()
    """As in `Cause`."""
    severity: Severity = Severity.INFO
    """The least."""
    latest: bool = False
    limit: int = PAGE_MAX


@frozen
class EventAnswer:
    """`causes` lead up to the event, the first cause first. `effects` follow from it, directly or not, in order."""

    event: EventRow | None = None
    causes: tuple[EventRow, ...] = ()
    effects: tuple[EventRow, ...] = ()
    more_effects: bool = False


@frozen
class GetEvent(Query[EventAnswer]):
    """Asks for one event with its causes and effects."""

    event: int


EventQuery = ListEvents | GetEvent
