"""The table of detectors: what each counts, over how long, and what may be done about it."""

from __future__ import annotations

from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.units import HOUR_SECONDS, MINUTE_SECONDS

WIDER = 3
"""A network has this many times the limit of an address, and the whole cluster that of a key."""
FAMILIAR_TIMES = 10
"""Failures from a familiar network are mostly a client's bugs, so it takes this many times more to report them."""


class Detector(StrEnum):
    BRUTE_FORCE = "brute_force"
    SPRAYING = "spraying"
    ENUMERATION = "enumeration"
    DISTRIBUTED = "distributed"
    RATE = "rate"
    NEW_NETWORK = "new_network"
    MASS_DELETE = "mass_delete"
    RANSOMWARE = "ransomware"
    LISTING_SWEEP = "listing_sweep"
    SQL_INJECTION = "sql_injection"
    """It has no row. The node that runs a query judges it, by the setting sql.watch.answer
    (`dwd.features.sql.service`).
    """


class Action(StrEnum):
    """The action on a detection. From NOTE to LOCK, each includes the records and alerts of those before it."""

    OFF = "off"
    NOTE = "note"
    """It is only written to the audit trail."""
    ALERT = "alert"
    SLOW = "slow"
    LOCK = "lock"
    AUTO = "auto"
    """The detector's `strong` answer where the caller comes from a network that is new to it, otherwise an alert."""


@frozen
class Row:
    """`counts` follows a number: "6 failed sign-ins with one key". A detector without a limit reports each case."""

    counts: str
    default: Action
    answers: tuple[Action, ...] = tuple(Action)
    strong: Action = Action.LOCK
    limit: int = 0
    limit_max: int = 1_000
    seconds: int = 0


_TELLING = (Action.OFF, Action.NOTE, Action.ALERT)
_MANY = 1_000_000_000

TABLE = {
    Detector.BRUTE_FORCE: Row(
        counts="failed sign-ins with one key from one address",
        limit=6,
        seconds=HOUR_SECONDS,
        default=Action.LOCK,
        answers=(*_TELLING, Action.SLOW, Action.LOCK),
    ),
    Detector.SPRAYING: Row(
        counts="keys of other accounts failing to sign in from one address",
        limit=5,
        seconds=HOUR_SECONDS,
        default=Action.LOCK,
        answers=(*_TELLING, Action.LOCK),
    ),
    Detector.ENUMERATION: Row(
        counts="unknown keys tried from one address",
        limit=20,
        seconds=10 * MINUTE_SECONDS,
        default=Action.LOCK,
        answers=(*_TELLING, Action.LOCK),
    ),
    Detector.DISTRIBUTED: Row(
        counts="addresses failing to sign in with one key",
        limit=10,
        seconds=HOUR_SECONDS,
        default=Action.ALERT,
        answers=(*_TELLING, Action.SLOW, Action.LOCK),
    ),
    Detector.RATE: Row(
        counts="requests with one key or unsigned requests from one address",
        limit=3_000_000,
        limit_max=_MANY,
        seconds=MINUTE_SECONDS,
        default=Action.AUTO,
        strong=Action.SLOW,
    ),
    Detector.NEW_NETWORK: Row(counts="an account's first use from a network", default=Action.NOTE, answers=_TELLING),
    Detector.MASS_DELETE: Row(
        counts="deletes after a privilege change",
        limit=1_000,
        limit_max=_MANY,
        seconds=10 * MINUTE_SECONDS,
        default=Action.AUTO,
    ),
    Detector.RANSOMWARE: Row(
        counts="objects read and then overwritten with random bytes",
        limit=200,
        limit_max=_MANY,
        seconds=10 * MINUTE_SECONDS,
        default=Action.AUTO,
    ),
    Detector.LISTING_SWEEP: Row(
        counts="listed buckets that the caller does not own",
        limit=100,
        seconds=10 * MINUTE_SECONDS,
        default=Action.AUTO,
        strong=Action.SLOW,
    ),
}
