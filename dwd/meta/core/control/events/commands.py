"""Defines the types of the cluster's event history, the command that records an event, and the event queries.

A subject is a label for a resource that an event concerns, such as a node or a bucket (`dwd.base.subjects`).
"""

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
    """Selects an event's cause: the latest event `about` a subject and of one of the `kinds`.

    An empty field matches anything. A kind includes its subkinds, so "node" matches "node.down". If `within_ms` is 0,
    the event may have any age.
    """

    about: str = ""
    kinds: tuple[str, ...] = ()
    within_ms: int = 0


@frozen
class RecordEvent:
    """Adds an event to the history, truncating a long text. Receipt.count is the event's number.

    Receipt.existed means that an event with this `key` already exists. Refused: InvalidArgument event.kind or
    event.subjects.
    """

    kind: str
    """A dotted lowercase name that starts with the type of subject, such as "node.down"."""
    text: str
    """One sentence without a full stop."""
    about: tuple[str, ...] = ()
    """The resources that the event concerns, such as nodes or buckets, in the format of `dwd.base.subjects`."""
    severity: Severity = Severity.INFO
    causes: tuple[Cause, ...] = ()
    """The possible causes. The first one that matches an earlier event is used.

    If none matches and a job sent the command, the cause is the start of that job.
    """
    by: str = ""
    """Who requested the action that the event describes."""
    key: str = ""
    """An idempotency key. Jobs need none, since their events are deduplicated by kind and subjects."""


@frozen
class EventRow:
    """One stored event. Events are numbered consecutively, in the order of the control group's log.

    `cause` is the number of the earlier event that caused this event, or 0.
    """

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
    """A page of events, in order.

    `oldest` and `newest` are the first and last event numbers of the whole history. Both are 0 if it is empty.
    """

    events: tuple[EventRow, ...] = ()
    more: bool = False
    oldest: int = 0
    newest: int = 0


@frozen
class ListEvents(Query[EventsAnswer]):
    """Asks for the oldest events that match every condition, or for the newest if `latest` is set."""

    after: int = 0
    before: int = 0
    """The exclusive upper bound on event numbers, or 0 for none."""
    since_unix_ms: int = 0
    about: tuple[str, ...] = ()
    """The subjects to filter by. An event matches only if it has all of them."""
    kinds: tuple[str, ...] = ()
    """The kinds to include, with their subkinds. An empty tuple matches all."""
    severity: Severity = Severity.INFO
    """The minimum severity."""
    latest: bool = False
    limit: int = PAGE_MAX


@frozen
class EventAnswer:
    """An event with its chain of `causes`, root cause first, and its direct and indirect `effects` in order."""

    event: EventRow | None = None
    causes: tuple[EventRow, ...] = ()
    effects: tuple[EventRow, ...] = ()
    more_effects: bool = False


@frozen
class GetEvent(Query[EventAnswer]):
    """Asks for one event with its causes and effects."""

    event: int


EventQuery = ListEvents | GetEvent
