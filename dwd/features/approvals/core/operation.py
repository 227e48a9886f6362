"""Describes a destructive operation, and its way from request to completion.

    WAITING -> READY -> RUNNING -> DONE, or back if the call was refused
    WAITING, READY -> CANCELLED or EXPIRED
    RUNNING -> DONE or FAILED, for an operation that did not have to wait

An operation is stored as RUNNING before it starts. If its node dies, it soon counts as DONE, so it is never silent.
"""

from dataclasses import field
from enum import Enum, StrEnum, auto

from dwd.base.frozen import frozen
from dwd.base.units import DAY_MS

USABLE_MS = 7 * DAY_MS
"""How long a request stays usable after its delay has passed."""
RUNNING_MS_MAX = 60_000
ALERT_MS = 3_600_000


class Treatment(Enum):
    DESTRUCTIVE = auto()
    """Always raises an alert, and waits while a delay is set."""
    BYPASS = auto()
    """Is routine, but could get around a delay. While one is set, it raises an alert and waits."""
    URGENT = auto()
    """Is needed in emergencies, and never waits. While a delay is set, it raises an alert."""
    REPORTED = auto()
    """Always raises an alert, and never waits."""

    @property
    def waits(self) -> bool:
        return self in {Treatment.DESTRUCTIVE, Treatment.BYPASS}

    @property
    def always_alerts(self) -> bool:
        return self in {Treatment.DESTRUCTIVE, Treatment.REPORTED}


@frozen(kw_only=False)
class Threat:
    """What a call would do. An approval covers exactly the calls with the same `what`, `details` and `hidden`."""

    what: str
    """A phrase that starts with a verb. It appears in alerts, so it holds no secret and no object key."""
    details: str = ""
    treatment: Treatment = Treatment.DESTRUCTIVE
    channels: tuple[str, ...] = ()
    """The alert channels that may not get the alert afterwards, and so are notified directly."""
    isolates: bool = False
    """Whether other regions may not hear of it afterwards, and so are told first."""
    is_atomic: bool = True
    """Whether a refused call has changed nothing."""
    hidden: bytes = field(default=b"", repr=False)
    """The arguments that may hold secrets, and so are neither shown nor stored."""


class State(StrEnum):
    WAITING = "waiting"
    READY = "ready"
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"
    CANCELLED = "cancelled"
    EXPIRED = "expired"


OPEN = frozenset({State.WAITING, State.READY})


@frozen
class Operation:
    """The stored record of an operation. Only its own region changes it, and sends copies to the others."""

    id: str
    origin: str
    who: str
    what: str
    details: str = ""
    fingerprint: str = ""
    """An HMAC of `Threat.hidden`, whose key is stored encrypted and stays in the request's region."""
    credential: str = ""
    """The key of the certificate that must repeat the call, because an operator's name can be reused."""
    person: str = ""
    """Who answers for that credential (`approvers.Identities`), or "" if that is unknown."""
    state: State = State.WAITING
    """The last stored state. See `state_at`."""
    requested_unix_ms: int = 0
    ready_unix_ms: int = 0
    changed_unix_ms: int = 0
    """When this region stored the state, so that a copy that arrives late still raises its alert."""
    approved_by: str = ""
    cancelled_by: str = ""
    sequence: int = 0
    """Counts the changes of state, so that an older copy never replaces a newer one."""
    recipients: tuple[int, ...] = ()
    """The numbers of the other regions, including any that were removed since the request."""
    unsent: tuple[int, ...] = ()
    """The recipients that do not have this state yet."""

    def state_at(self, now_unix_ms: int) -> State:
        if self.state in OPEN and now_unix_ms >= self.ready_unix_ms:
            return State.READY if now_unix_ms < self.ready_unix_ms + USABLE_MS else State.EXPIRED
        if self.state is State.RUNNING and now_unix_ms >= self.changed_unix_ms + RUNNING_MS_MAX:
            return State.DONE
        return self.state

    def is_open(self, now_unix_ms: int) -> bool:
        return self.state_at(now_unix_ms) in OPEN

    def is_recently_done(self, now_unix_ms: int) -> bool:
        return self.state_at(now_unix_ms) is State.DONE and now_unix_ms < self.changed_unix_ms + ALERT_MS
