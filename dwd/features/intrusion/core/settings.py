"""Defines the settings of intrusion detection, and `Policy`, a snapshot of their values."""

from collections.abc import Iterable, Mapping

from dwd.base.formats.compliance import Framework
from dwd.base.frozen import frozen
from dwd.base.settings.declaration import AnySetting, Setting, Stored
from dwd.base.settings.frameworks import ENABLED, parse_framework_key
from dwd.base.settings.kinds import SWITCH, Duration, OneOf, Whole
from dwd.base.units import DAY_SECONDS, format_duration
from dwd.features.intrusion.core.detectors import TABLE, Action, Detector

LOCKOUT_SECONDS_MAX = DAY_SECONDS
SHORT_LOCKOUT_SECONDS = 60
SHORT_LOCKOUT_SECONDS_MAX = 5 * 60
"""By default, a lockout for wrong secrets is this short, because the key's owner may share the guesser's address."""

MONITOR = Setting(
    name="security.monitor",
    kind=SWITCH,
    default=True,
    affects="Enables attack detection. While it is off, nothing is counted and lockouts are not enforced.",
)
LOCKOUT_TIME = Setting(
    name="security.lockout_time",
    kind=Duration(least=1, most=LOCKOUT_SECONDS_MAX),
    default=30 * 60,
    affects=(
        "Duration of a new lockout or slowdown. A repeat within a day lasts twice as long as the previous one. While "
        "this is unset and lockouts are not strict, wrong secrets lock a key for only 1 to 5 minutes."
    ),
)
STRICT_LOCKOUT = Setting(
    name="security.strict_lockout",
    kind=SWITCH,
    default=False,
    affects=(
        "Lets failed sign-ins lock out generated keys, tokens and valid presigned URLs too, for the whole "
        "`security.lockout_time`. Lockouts are also strict under PCI-DSS, with `security.lock_familiar`, and if you "
        "set `security.brute_force.answer` or `security.spraying.answer` to `lock` or `slow`."
    ),
)
LOCK_FAMILIAR = Setting(
    name="security.lock_familiar",
    kind=SWITCH,
    default=False,
    affects=(
        "Lets failed sign-ins also lock out a key on the account's known networks. An attacker who shares the "
        "owner's address, for example behind a NAT or load balancer, can then lock the owner out."
    ),
)
LEARNING_TIME = Setting(
    name="security.learning_time",
    kind=Duration(least=0, most=30 * DAY_SECONDS),
    default=DAY_SECONDS,
    affects="Learning period after an account's first request, during which no network counts as new.",
)
SLOW_RATE = Setting(
    name="security.slow_rate",
    kind=Whole(least=1, most=10_000, unit="requests per second"),
    default=5,
    affects=(
        "Request rate that each node allows for a throttled key. Requests above this rate are rejected with a "
        "retryable error."
    ),
)
LIMITS = {
    detector: Setting(
        name="security.lockout_failures" if detector is Detector.BRUTE_FORCE else f"security.{detector}.limit",
        kind=Whole(least=2, most=row.limit_max),
        default=row.limit,
        affects=f"Number of {row.counts} within {format_duration(row.seconds)} that triggers a finding.",
    )
    for detector, row in TABLE.items()
    if row.limit
}
ANSWERS = {
    detector: Setting(
        name=f"security.{detector}.answer",
        kind=OneOf({answer.value: answer for answer in row.answers}),
        default=row.default,
        affects=f"Action for findings about {row.counts}."
        + (
            f" `auto` means `{row.strong}` if the network is new to the account, and `alert` otherwise."
            if Action.AUTO in row.answers
            else ""
        ),
    )
    for detector, row in TABLE.items()
}
SETTINGS: tuple[AnySetting, ...] = (
    MONITOR,
    LOCKOUT_TIME,
    STRICT_LOCKOUT,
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
    is_strict: bool = False
    """Whether a setting or a compliance framework demands that failed sign-ins lock out every kind of credential."""
    has_short_lockouts: bool = False


def policy_of(stored: Stored, names: Iterable[str] = ()) -> Policy:
    """Reads the policy. `names` are the keys of the stored settings, which show where frameworks are enabled."""
    is_strict = _is_strict(stored, names)
    return Policy(
        is_strict=is_strict,
        has_short_lockouts=not is_strict and not stored.setting(LOCKOUT_TIME.name),
        watching=MONITOR.effective_value(stored),
        lockout_seconds=LOCKOUT_TIME.effective_value(stored),
        lock_familiar=LOCK_FAMILIAR.effective_value(stored),
        learning_seconds=LEARNING_TIME.effective_value(stored),
        slow_rate=SLOW_RATE.effective_value(stored),
        limits={detector: setting.effective_value(stored) for detector, setting in LIMITS.items()},
        answers={detector: setting.effective_value(stored) for detector, setting in ANSWERS.items()},
    )


def _is_strict(stored: Stored, names: Iterable[str]) -> bool:
    pci = ENABLED[Framework.PCI]
    scopes = filter(None, (parse_framework_key(name) for name in names if pci.name in name))
    answers = {stored.setting(ANSWERS[detector].name) for detector in (Detector.BRUTE_FORCE, Detector.SPRAYING)}
    return (
        STRICT_LOCKOUT.effective_value(stored)
        or LOCK_FAMILIAR.effective_value(stored)
        or not answers.isdisjoint({Action.LOCK, Action.SLOW})
        or any(pci.effective_value(stored, bucket=scope.bucket) for scope in scopes)
    )


class _Unset:
    def setting(self, name: str) -> str:  # noqa: ARG002 - the port names it
        return ""


DEFAULTS = policy_of(_Unset())
