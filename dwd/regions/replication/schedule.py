"""Weekly bandwidth schedules, in UTC. The first matching rule applies; if none matches, there is no limit.

    schedule   rule; rule; ...
    rule       [DAYS] [HH:MM-HH:MM] RATE      Mon-Fri 08:00-18:00 50MB/s; Sat,Sun unlimited; 200MB/s

A time range that crosses midnight belongs to the day on which it begins.
"""

import re
from functools import lru_cache

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.quantities import parse_rate
from dwd.base.settings.declaration import Level, Setting
from dwd.base.settings.kinds import Kind

RATE_MIN, RATE_MAX = 100_000, 10**12
"""The allowed rates in bytes per second. Below the minimum, throttled blocks would time out."""
RULES_MAX = 16
_DAY_MINUTES = 24 * 60
_DAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_EPOCH_DAY = _DAYS.index("thu")
_SPAN = "(?:{0})(?:-(?:{0}))?".format("|".join(_DAYS))
_TIME = "(?:[01]?[0-9]|2[0-3]):[0-5][0-9]"
_RULE = re.compile(rf"(?:({_SPAN}(?:,{_SPAN})*) )?(?:({_TIME})-({_TIME}|24:00) )?(?:unlimited|([0-9._]+ ?[a-z/]*))")


@frozen
class Rule:
    """One rule of a bandwidth schedule.

    On each of `days` (Monday is 0), it starts at minute `begins` and lasts for `minutes`. `rate` is in bytes per
    second, and 0 means unlimited.
    """

    days: frozenset[int]
    begins: int
    minutes: int
    rate: int


@lru_cache(maxsize=256)
def parse_schedule(text: str) -> tuple[Rule, ...]:
    """Parses a schedule into its rules. Raises InvalidArgument."""
    rules = [" ".join(rule.split()) for rule in text.split(";") if rule.strip()]
    if len(rules) > RULES_MAX:
        raise _make_schedule_error(f"a schedule can have at most {RULES_MAX} rules")
    return tuple(map(_parse_rule, rules))


def rate_at(rules: tuple[Rule, ...], unix_ms: int) -> int:
    """Returns the limit at that time in bytes per second, or 0 if there is none."""
    for rule in rules:
        day, minute = divmod(unix_ms // 60_000 - rule.begins, _DAY_MINUTES)
        if (day + _EPOCH_DAY) % len(_DAYS) in rule.days and minute < rule.minutes:
            return rule.rate
    return 0


def _parse_rule(text: str) -> Rule:
    match = _RULE.fullmatch(text.lower())
    if match is None:
        raise _make_schedule_error(f"invalid rule: {text[:60]!r}")
    days, begins, ends, size = match.groups()
    if text.endswith("b/s"):
        raise _make_schedule_error("rates must be in bytes with a capital B, or in bits, such as 400Mbit/s")
    rate = 0 if size is None else parse_rate(text[-len(size) :].removesuffix("/S"))
    if size is not None and not RATE_MIN <= rate <= RATE_MAX:
        raise InvalidArgument(
            "geo.rate",
            "the limit must be between 100KB/s and 1TB/s",
            hint="run `dwctl region pause` to stop sending completely",
        )
    first, last = _parse_minute(begins or "0:00"), _parse_minute(ends or "24:00")
    minutes = (last - first) % _DAY_MINUTES or _DAY_MINUTES
    return Rule(days=_parse_days(days or "mon-sun"), begins=first, minutes=minutes, rate=rate)


def _normalize_rate(rule: str) -> str:
    """Returns the rule with its rate in a spelling that every release reads."""
    match = _RULE.fullmatch(rule.strip().lower())
    if match is None or match[4] is None or re.fullmatch(r"\d+(\.\d+)? ?(([kmgt]i?)?b)?/s", match[4]):
        return rule
    return f"{rule.rstrip()[: -len(match[4])]}{_parse_rule(rule.strip()).rate}B/s"


def _parse_days(text: str) -> frozenset[int]:
    spans = [(_DAYS.index(span[:3]), _DAYS.index(span[-3:])) for span in text.split(",")]
    week = len(_DAYS)
    return frozenset((first + step) % week for first, last in spans for step in range((last - first) % week + 1))


def _parse_minute(text: str) -> int:
    hours, minutes = text.split(":")
    return int(hours) * 60 + int(minutes)


def _make_schedule_error(message: str) -> InvalidArgument:
    return InvalidArgument("geo.schedule", message, hint="use a format like 'Mon-Fri 08:00-18:00 50MB/s' or 200MB/s")


class _Schedule(Kind[str]):
    @property
    def allowed(self) -> str:
        """A description of the accepted values."""
        return "unlimited, a rate like 200MB/s, or rules like 'Mon-Fri 08:00-18:00 50MB/s; 200MB/s'"

    def parse(self, text: str) -> str:
        if not parse_schedule(text):
            raise ValueError(text)
        return ";".join(map(_normalize_rate, " ".join(text.split()).split(";")))


BANDWIDTH = Setting(
    name="geo.bandwidth",
    kind=_Schedule(),
    default="unlimited",
    per=Level.REGION,
    affects=(
        "Bandwidth limit for replication to each other region, shared by all nodes. Changes apply immediately. "
        "Times are in UTC."
    ),
    portable=False,
)
