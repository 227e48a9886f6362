"""Limits of bandwidth by the time of the week, in UTC. The first rule that applies holds; without one there is none.

    schedule   rule; rule; ...
    rule       [DAYS] [HH:MM-HH:MM] RATE      Mon-Fri 08:00-18:00 50MB/s; Sat,Sun unlimited; 200MB/s

Hours that pass midnight belong to the day on which they begin.
"""

from __future__ import annotations

import re
from functools import lru_cache

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.quantities import parse_rate
from dwd.base.settings.declaration import Level, Setting
from dwd.base.settings.kinds import Kind

RATE_MIN, RATE_MAX = 100_000, 10**12
"""Bytes a second. Below the least, blocks would wait for their turn longer than a sender does."""
RULES_MAX = 16
_DAY_MINUTES = 24 * 60
_DAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_EPOCH_DAY = _DAYS.index("thu")
_SPAN = "(?:{0})(?:-(?:{0}))?".format("|".join(_DAYS))
_TIME = "(?:[01]?[0-9]|2[0-3]):[0-5][0-9]"
_RULE = re.compile(rf"(?:({_SPAN}(?:,{_SPAN})*) )?(?:({_TIME})-({_TIME}|24:00) )?(?:unlimited|([0-9._]+ ?[a-z/]*))")


@frozen
class Rule:
    """Holds for `minutes` from the minute `begins` of each of the `days`, Monday being 0. A rate of 0 is no limit."""

    days: frozenset[int]
    begins: int
    minutes: int
    rate: int


@lru_cache(maxsize=256)
def parse_schedule(text: str) -> tuple[Rule, ...]:
    """Raises InvalidArgument."""
    rules = [" ".join(rule.split()) for rule in text.split(";") if rule.strip()]
    if len(rules) > RULES_MAX:
        raise _malformed(f"a schedule can have at most {RULES_MAX} rules")
    return tuple(map(_rule, rules))


def rate_at(rules: tuple[Rule, ...], unix_ms: int) -> int:
    """Returns the bytes a second that are allowed then; 0 where there is no limit."""
    for rule in rules:
        day, minute = divmod(unix_ms // 60_000 - rule.begins, _DAY_MINUTES)
        if (day + _EPOCH_DAY) % len(_DAYS) in rule.days and minute < rule.minutes:
            return rule.rate
    return 0


def _rule(text: str) -> Rule:
    match = _RULE.fullmatch(text.lower())
    if match is None:
        raise _malformed(f"invalid rule: {text[:60]!r}")
    days, begins, ends, size = match.groups()
    if text.endswith("b/s"):
        raise _malformed("rates must be in bytes with a capital B, or in bits, such as 400Mbit/s")
    rate = 0 if size is None else parse_rate(text[-len(size) :].removesuffix("/S"))
    if size is not None and not RATE_MIN <= rate <= RATE_MAX:
        raise InvalidArgument(
            "geo.rate",
            "the limit must be between 100KB/s and 1TB/s",
            hint="run `dwctl region pause` to stop sending completely",
        )
    first, last = _minute(begins or "0:00"), _minute(ends or "24:00")
    minutes = (last - first) % _DAY_MINUTES or _DAY_MINUTES
    return Rule(days=_days(days or "mon-sun"), begins=first, minutes=minutes, rate=rate)


def _plain(rule: str) -> str:
    """Returns the rule with its rate in a spelling that every release reads."""
    match = _RULE.fullmatch(rule.strip().lower())
    if match is None or match[4] is None or re.fullmatch(r"\d+(\.\d+)? ?(([kmgt]i?)?b)?/s", match[4]):
        return rule
    return f"{rule.rstrip()[: -len(match[4])]}{_rule(rule.strip()).rate}B/s"


def _days(text: str) -> frozenset[int]:
    spans = [(_DAYS.index(span[:3]), _DAYS.index(span[-3:])) for span in text.split(",")]
    week = len(_DAYS)
    return frozenset((first + step) % week for first, last in spans for step in range((last - first) % week + 1))


def _minute(text: str) -> int:
    hours, minutes = text.split(":")
    return int(hours) * 60 + int(minutes)


def _malformed(message: str) -> InvalidArgument:
    return InvalidArgument("geo.schedule", message, hint="use a format like 'Mon-Fri 08:00-18:00 50MB/s' or 200MB/s")


class _Schedule(Kind[str]):
    @property
    def allowed(self) -> str:
        return "unlimited, a rate like 200MB/s, or rules like 'Mon-Fri 08:00-18:00 50MB/s; 200MB/s'"

    def parse(self, text: str) -> str:
        if not parse_schedule(text):
            raise ValueError(text)
        return ";".join(map(_plain, " ".join(text.split()).split(";")))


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
