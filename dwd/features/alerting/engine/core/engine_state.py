"""Defines the alert engine's whole state as one value, and the mutable copy (`Draft`) in which changes are made."""

from collections.abc import Mapping
from dataclasses import field, replace

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.features.alerting.channels.core.notification import Notification
from dwd.features.alerting.engine.core.values import (
    Alert,
    AlertKey,
    Delivery,
    Head,
    Incident,
    Policy,
    Posted,
    RuleOverride,
    Silence,
)
from dwd.meta.core.control.events.commands import RecordEvent

JUMP_MS = 2_000
"""How far the wall clock may deviate from the elapsed monotonic time before that counts as a clock jump."""
CHANGE_BYTES = 600 * 1024
"""The approximate write budget of one evaluation round. The next round handles the remaining changes.

A Raft command holds at most 1 MiB.
"""
RESERVE_BYTES = 200 * 1024
"""The bytes that a round may write beyond CHANGE_BYTES, for the first notifications of new incidents."""


@frozen
class EngineState:
    """The engine's active state. Resolved alerts and message bodies are stored separately, and read on demand."""

    head: Head = field(default_factory=Head)
    alerts: Mapping[AlertKey, Alert] = field(default_factory=dict)
    incidents: Mapping[int, Incident] = field(default_factory=dict)
    deliveries: Mapping[int, Delivery] = field(default_factory=dict)
    """The deliveries, ordered by number."""
    silences: Mapping[int, Silence] = field(default_factory=dict)
    policies: Mapping[str, Policy] = field(default_factory=dict)
    tunings: Mapping[str, RuleOverride] = field(default_factory=dict)
    posted: Mapping[str, Posted] = field(default_factory=dict)

    def steady_ms(self, unix_ms: int) -> int:
        """Estimates steady time (wall time without its jumps) from this node's wall clock."""
        return max(unix_ms + self.head.offset_ms, self.head.steady_ms)


@frozen
class Tenure:
    """One leader's period as the rule evaluator, identified by a fencing token.

    During this period, steady time (wall time without jumps) follows only that leader's monotonic clock.
    """

    token: str
    ahead_ms: int
    clock: Clock

    def is_current(self, head: Head) -> bool:
        return head.evaluator == self.token

    def steady_ms(self) -> int:
        return int(self.clock.monotonic() * 1000) + self.ahead_ms


class Draft:
    """A mutable copy of the engine's state at one moment. All changes made to a draft are written atomically."""

    def __init__(self, stored: EngineState, unix_ms: int, tenure: Tenure | None = None) -> None:
        self.head, self.unix_ms, self.steady_ms = stored.head, unix_ms, stored.steady_ms(unix_ms)
        if tenure is not None and tenure.is_current(stored.head):
            self.steady_ms = tenure.steady_ms()
            if abs(self.steady_ms - unix_ms - self.head.offset_ms) > JUMP_MS:
                self.head = replace(self.head, offset_ms=self.steady_ms - unix_ms)
        self.alerts = dict(stored.alerts)
        self.incidents = dict(stored.incidents)
        self.deliveries = dict(stored.deliveries)
        self.silences = dict(stored.silences)
        self.policies = dict(stored.policies)
        self.tunings = dict(stored.tunings)
        self.posted = dict(stored.posted)
        self.messages: dict[int, Notification] = {}
        self.history: dict[int, Alert] = {}
        self.events: list[RecordEvent] = []
        self.spent_bytes = 0

    def allocate_number(self, kind: str) -> int:
        number = self.head.numbers.get(kind, 0) + 1
        self.head = replace(self.head, numbers={**self.head.numbers, kind: number})
        return number

    def is_full(self, *, urgent: bool = False) -> bool:
        return self.spent_bytes >= CHANGE_BYTES + RESERVE_BYTES * urgent

    def stored(self) -> EngineState:
        """Returns the engine state that results from this draft's changes."""
        return EngineState(
            head=replace(self.head, steady_ms=self.steady_ms),
            alerts=self.alerts,
            incidents=self.incidents,
            deliveries=self.deliveries,
            silences=self.silences,
            policies=self.policies,
            tunings=self.tunings,
            posted=self.posted,
        )
