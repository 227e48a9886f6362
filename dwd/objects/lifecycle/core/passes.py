"""A pass over what one shard holds of a bucket, by the rules that the bucket has.

Everything becomes due at midnight UTC (dwd.objects.core.lifecycle_actions), so one pass a day finds all of it, and one
more when the rules change. Only keys are looked at that some rule names by its prefix, and of those only versions that
are old enough for some rule.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Iterator
from dataclasses import asdict, replace
from enum import Enum

from dwd.base.frozen import frozen
from dwd.base.header_format import trace_of_tag
from dwd.base.units import DAY_MS
from dwd.objects.core.lifecycle_actions import Calendar
from dwd.objects.core.lifecycle_rules import Rule, Rules, When

PASSES_A_DAY = 5
"""Of a shortened day, which has no midnight."""
DIGEST_CHARACTERS = 16


class Part(Enum):
    """What a stretch of a pass looks at."""

    SINGLE = "single"
    """Objects that have no other versions."""
    KEPT = "kept"
    """Versions and delete markers of keys that have them."""
    UPLOADS = "uploads"


@frozen
class Stretch:
    """Keys with a prefix, looked at in one way. Nothing is due for what became what it is after `before_ms`."""

    part: Part
    prefix: str
    before_ms: int


@frozen
class Pass:
    """Where a pass stands: in its stretch number `stretch`, behind `key` and, of that key, `behind`."""

    rules: str
    """A digest of the rules it goes by."""
    as_of_ms: int
    """What was due then is found."""
    stretch: int = 0
    key: str = ""
    behind: str = ""
    """A version's stamp, or an upload's id."""
    ended: bool = False

    def encode(self) -> bytes:
        return json.dumps(asdict(self), separators=(",", ":"), ensure_ascii=False).encode()

    def moved(self, key: str, behind: str) -> Pass:
        return replace(self, key=key, behind=behind)

    def next_stretch(self, count: int) -> Pass:
        """Of so many."""
        return replace(self, stretch=self.stretch + 1, key="", behind="", ended=self.stretch + 1 >= count)


def decode_pass(encoded: bytes) -> Pass | None:
    """Returns None if there is no pass or this daemon cannot read it. The pass then starts over."""
    try:
        return Pass(**json.loads(encoded)) if encoded else None
    except (ValueError, TypeError):
        return None


def digest_of(document: bytes) -> str:
    """Of a bucket's document of rules."""
    return hashlib.sha256(document).hexdigest()[:DIGEST_CHARACTERS]


def pass_now(last: Pass | None, rules: str, now_ms: int, calendar: Calendar) -> Pass | None:
    """The pass that is to go on, or to begin, now; None: the last one found all that is due."""
    if last is None or last.rules != rules or last.as_of_ms > now_ms + DAY_MS:  # or the clock was set back
        return Pass(rules=rules, as_of_ms=now_ms)
    if not last.ended:
        return last
    if calendar.day_ms == DAY_MS:
        again = last.as_of_ms // DAY_MS < now_ms // DAY_MS
    else:
        again = now_ms - last.as_of_ms >= calendar.day_ms // PASSES_A_DAY
    return Pass(rules=rules, as_of_ms=now_ms) if again else None


def stretches(rules: Rules, as_of_ms: int, calendar: Calendar) -> tuple[Stretch, ...]:
    """What a pass looks at, in order; nothing where no rule can want anything yet."""
    enabled = [rule for rule in rules.rules if rule.enabled]
    return tuple(stretch for part in Part for stretch in _covering(part, enabled, as_of_ms, calendar))


def traces(rules: Rules, stretch: Stretch, as_of_ms: int, calendar: Calendar) -> tuple[bytes, ...]:
    """Returns the trace of one tag for each rule that acts in the stretch; none if some rule needs no tag."""
    tags = [
        rule.filter.tags
        for rule in rules.rules
        if rule.enabled
        and (rule.filter.prefix or "").startswith(stretch.prefix)
        and _before_ms(stretch.part, rule, as_of_ms, calendar) > 0
    ]
    return tuple(sorted({trace_of_tag(one[0].key, one[0].value) for one in tags})) if all(tags) else ()


def _covering(part: Part, rules: Iterable[Rule], as_of_ms: int, calendar: Calendar) -> list[Stretch]:
    """The fewest prefixes that all keys have that a rule is for."""
    found: list[Stretch] = []
    wanted = ((rule.filter.prefix or "", _before_ms(part, rule, as_of_ms, calendar)) for rule in rules)
    for prefix, before_ms in sorted(one for one in wanted if one[1] > 0):
        if found and prefix.startswith(found[-1].prefix):
            found[-1] = replace(found[-1], before_ms=max(before_ms, found[-1].before_ms))
        else:
            found.append(Stretch(part=part, prefix=prefix, before_ms=before_ms))
    return found


def _before_ms(part: Part, rule: Rule, as_of_ms: int, calendar: Calendar) -> int:
    """What became what it is after that is too young for each of the rule's actions; 0 or less: everything is."""
    return max((_since_ms(when, as_of_ms, calendar) for when in _waits(part, rule)), default=0)


def _waits(part: Part, rule: Rule) -> Iterator[When]:
    if part is Part.UPLOADS:
        if rule.abort_days is not None:
            yield When(days=rule.abort_days)
        return
    yield from (move.when for move in rule.moves)
    if rule.expires is not None:
        yield rule.expires
    if part is Part.KEPT:
        yield from (move.when for move in rule.noncurrent_moves)
        if rule.noncurrent_days is not None:
            yield When(days=rule.noncurrent_days)
        if rule.sweeps_markers:
            yield When(days=0)


def _since_ms(when: When, as_of_ms: int, calendar: Calendar) -> int:
    if when.days is not None:
        return as_of_ms - when.days * calendar.day_ms
    return as_of_ms if (when.unix_ms or 0) <= as_of_ms else 0
