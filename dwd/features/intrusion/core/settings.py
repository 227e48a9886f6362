"""The settings of the monitor, and all their values as one policy."""

from __future__ import annotations

from collections.abc import Mapping

from dwd.base.frozen import frozen
from dwd.base.settings.declaration import AnySetting, Setting, Stored
from dwd.base.settings.kinds import SWITCH, Duration, OneOf, Whole
from dwd.base.units import DAY_SECONDS, format_duration
from dwd.features.intrusion.core.detectors import TABLE, Action, Detector

LOCKOUT_SECONDS_MAX = DAY_SECONDS

MONITOR = Setting(
    name="security.monitor",
    kind=SWITCH,
    default=True,
    affects="Requests are watched for attacks. While this is off nothing is counted, and no lockout holds.",
)
LOCKOUT_TIME = Setting(
    name="security.lockout_time",
    kind=Duration(least=1, most=LOCKOUT_SECONDS_MAX),
    default=30 * 60,
    affects="A new lockout or slowdown lasts this long. One that repeats within a day lasts twice as long as the last.",
)
LOCK_FAMILIAR = Setting(
    name="security.lock_familiar",
    kind=SWITCH,
    default=False,
    affects="Failed sign-ins also lock a key out at the networks from which its account has worked. A stranger who "
    "shares the owner's address, as behind a NAT or a load balancer, can then lock the owner out.",
)
LEARNING_TIME = Setting(
    name="security.learning_time",
    kind=Duration(least=0, most=30 * DAY_SECONDS),
    default=DAY_SECONDS,
    affects="For this long after an account's first request, no network counts as new to it.",
)
SLOW_RATE = Setting(
    name="security.slow_rate",
    kind=Whole(least=1, most=10_000, unit="requests a second"),
    default=5,
    affects="Each node serves a key that is slowed down at this rate, and asks it to try again with the rest.",
)
LIMITS = {
    detector: Setting(
        name="security.lockout_failures" if detector is Detector.BRUTE_FORCE else f"security.{detector}.limit",
        kind=Whole(least=2, most=row.limit_max),
        default=row.limit,
        affects=f"So many {row.counts} within {format_duration(row.seconds)} are a finding.",
    )
    for detector, row in TABLE.items()
    if row.limit
}
ANSWERS = {
    detector: Setting(
        name=f"security.{detector}.answer",
        kind=OneOf({answer.value: answer for answer in row.answers}),
        default=row.default,
        affects=f"This is done about {row.counts}."
        + (
            f" With auto it is {row.strong} where the network is new to the account, and otherwise alert."
            if Action.AUTO in row.answers
            else ""
        ),
    )
    for detector, row in TABLE.items()
}
SETTINGS: tuple[AnySetting, ...] = (
    MONITOR,
    LOCKOUT_TIME,
    LOCK_FAMILIAR,
    LEARNING_TIME,
    SLOW_RATE,
    *LIMITS.values(),
    *ANSWERS.values(),
)


@frozen
class Policy:
    """The values of the settings at one moment."""

    watching: bool
    lockout_seconds: int
    lock_familiar: bool
    learning_seconds: int
    slow_rate: int
    limits: Mapping[Detector, int]
    answers: Mapping[Detector, Action]


def policy_of(stored: Stored) -> Policy:
    return Policy(
        watching=MONITOR.of(stored),
        lockout_seconds=LOCKOUT_TIME.of(stored),
        lock_familiar=LOCK_FAMILIAR.of(stored),
        learning_seconds=LEARNING_TIME.of(stored),
        slow_rate=SLOW_RATE.of(stored),
        limits={detector: setting.of(stored) for detector, setting in LIMITS.items()},
        answers={detector: setting.of(stored) for detector, setting in ANSWERS.items()},
    )


class _Unset:
    def setting(self, name: str) -> str:  # noqa: ARG002 - the port names it
        return ""


DEFAULTS = policy_of(_Unset())
