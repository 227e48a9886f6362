"""Defines the attack detectors: what each one counts, its time window, and the actions that it may take."""

from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.units import HOUR_SECONDS, MINUTE_SECONDS

WIDER = 3
"""The factor by which a detector's limit grows for a wider scope.

A network gets WIDER times the limit of one address. The whole cluster gets WIDER times the limit of one access key.
"""
FAMILIAR_TIMES = 10
"""The factor by which the limit on failed sign-ins grows in a network that the account has used before.

Failures from such a network are mostly client bugs.
"""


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
    """The detector for SQL injection, which has no entry in TABLE.

    The node that runs a query applies the action that the setting sql.watch.answer names. See
    `dwd.features.sql.service`.
    """


class Action(StrEnum):
    """What to do when an attack is detected.

    The actions escalate from NOTE to LOCK. Each also produces the records and alerts of the milder actions.
    """

    OFF = "off"
    NOTE = "note"
    """Only writes the detection to the audit log."""
    ALERT = "alert"
    SLOW = "slow"
    LOCK = "lock"
    AUTO = "auto"
    """Takes the detector's `strong` action if the network is new to the account, and otherwise alerts."""


@frozen
class Row:
    """Defines one detector. A detector whose `limit` is 0 reports every occurrence.

    `counts` describes what is counted, and is shown after a number, as in "6 failed sign-ins with one key".
    """

    counts: str
    default: Action
    answers: tuple[Action, ...] = tuple(Action)
    strong: Action = Action.LOCK
    limit: int = 0
    limit_max: int = 1_000
    seconds: int = 0


_PASSIVE_ACTIONS = (Action.OFF, Action.NOTE, Action.ALERT)
_MANY = 1_000_000_000

TABLE = {
    Detector.BRUTE_FORCE: Row(
        counts="failed sign-ins with one key from one address",
        limit=6,
        seconds=HOUR_SECONDS,
        default=Action.LOCK,
        answers=(*_PASSIVE_ACTIONS, Action.SLOW, Action.LOCK),
    ),
    Detector.SPRAYING: Row(
        counts="keys of other accounts failing to sign in from one address",
        limit=5,
        seconds=HOUR_SECONDS,
        default=Action.LOCK,
        answers=(*_PASSIVE_ACTIONS, Action.LOCK),
    ),
    Detector.ENUMERATION: Row(
        counts="unknown keys tried from one address",
        limit=20,
        seconds=10 * MINUTE_SECONDS,
        default=Action.LOCK,
        answers=(*_PASSIVE_ACTIONS, Action.LOCK),
    ),
    Detector.DISTRIBUTED: Row(
        counts="addresses failing to sign in with one key",
        limit=10,
        seconds=HOUR_SECONDS,
        default=Action.ALERT,
        answers=(*_PASSIVE_ACTIONS, Action.SLOW, Action.LOCK),
    ),
    Detector.RATE: Row(
        counts="requests with one key or unsigned requests from one address",
        limit=3_000_000,
        limit_max=_MANY,
        seconds=MINUTE_SECONDS,
        default=Action.AUTO,
        strong=Action.SLOW,
    ),
    Detector.NEW_NETWORK: Row(
        counts="an account's first use from a network", default=Action.NOTE, answers=_PASSIVE_ACTIONS
    ),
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
