"""Plans a lifecycle pass: one scan of a bucket's keys in one shard.

Actions become due at midnight UTC (dwd.objects.core.lifecycle_actions), so one pass a day is enough. A new pass also
starts when the bucket's rules change. A pass scans only keys that match a rule's prefix, and only versions old enough
for some rule.
"""

import hashlib
import json
from collections.abc import Iterable, Iterator
from dataclasses import asdict, replace
from enum import Enum

from dwd.base.frozen import frozen
from dwd.base.header_format import tag_search_bytes
from dwd.base.units import DAY_MS
from dwd.objects.core.lifecycle_actions import Calendar
from dwd.objects.core.lifecycle_rules import Rule, Rules, When

PASSES_A_DAY = 5
"""The number of passes per day if the setting `lifecycle.day_seconds` has shortened the day for a test.

A shortened day has no midnight, so passes start at equal intervals instead.
"""
DIGEST_CHARACTERS = 16


class Part(Enum):
    """The kind of metadata rows that a scan range covers: objects, object versions or multipart uploads."""

    SINGLE = "single"
    """Objects that have no other versions."""
    KEPT = "kept"
    """The versions and delete markers of versioned keys."""
    UPLOADS = "uploads"


@frozen
class Stretch:
    """A scan range: the metadata rows of one kind under a key prefix.

    No action is due for a row that is newer than `before_ms`.
    """

    part: Part
    prefix: str
    before_ms: int


@frozen
class Pass:
    """The cursor of a pass. It resumes in scan range number `stretch`, after the position (`key`, `behind`)."""

    rules: str
    """The digest of the rules that the pass applies."""
    as_of_ms: int
    """The time at which the rules are evaluated. The pass finds the actions that were due by then."""
    stretch: int = 0
    key: str = ""
    behind: str = ""
    """The last scanned version's timestamp, or the last scanned upload's id."""
    ended: bool = False

    def encode(self) -> bytes:
        return json.dumps(asdict(self), separators=(",", ":"), ensure_ascii=False).encode()

    def advance_to(self, key: str, behind: str) -> Pass:
        return replace(self, key=key, behind=behind)

    def advance_to_next_range(self, count: int) -> Pass:
        """Advances to the next of `count` scan ranges, or ends the pass after the last."""
        return replace(self, stretch=self.stretch + 1, key="", behind="", ended=self.stretch + 1 >= count)


def decode_pass(encoded: bytes) -> Pass | None:
    """Decodes a stored cursor. Returns None if it is empty or unreadable, and the pass then starts over."""
    try:
        return Pass(**json.loads(encoded)) if encoded else None
    except ValueError, TypeError:
        return None


def hash_lifecycle_document(document: bytes) -> str:
    """Returns a short digest of a lifecycle document."""
    return hashlib.sha256(document).hexdigest()[:DIGEST_CHARACTERS]


def choose_pass(last: Pass | None, rules: str, now_ms: int, calendar: Calendar) -> Pass | None:
    """Returns the pass to resume or start, or None if the last one found everything that is due."""
    if last is None or last.rules != rules or last.as_of_ms > now_ms + DAY_MS:  # or the clock was set back
        return Pass(rules=rules, as_of_ms=now_ms)
    if not last.ended:
        return last
    return Pass(rules=rules, as_of_ms=now_ms) if now_ms >= compute_next_pass_ms(last, calendar) else None


def compute_next_pass_ms(last: Pass, calendar: Calendar) -> int:
    """Returns the Unix time at which the pass after `last` is due, if the rules stay the same."""
    if calendar.day_ms == DAY_MS:
        return (last.as_of_ms // DAY_MS + 1) * DAY_MS
    return last.as_of_ms + calendar.day_ms // PASSES_A_DAY


def plan_scan_ranges(rules: Rules, as_of_ms: int, calendar: Calendar) -> tuple[Stretch, ...]:
    """Returns the ranges to scan, in order. Omits those in which no rule can be due yet."""
    enabled = [rule for rule in rules.rules if rule.enabled]
    return tuple(stretch for part in Part for stretch in _merge_ranges(part, enabled, as_of_ms, calendar))


def build_tag_filters(rules: Rules, stretch: Stretch, as_of_ms: int, calendar: Calendar) -> tuple[bytes, ...]:
    """Returns byte patterns of object tags, with which the shard can skip objects that match no rule.

    Each rule that applies to the scan range contributes the pattern of its first tag. If one of these rules has no tag
    filter, no object may be skipped, and the result is empty.
    """
    tags = [
        rule.filter.tags
        for rule in rules.rules
        if rule.enabled
        and (rule.filter.prefix or "").startswith(stretch.prefix)
        and _compute_rule_cutoff_ms(stretch.part, rule, as_of_ms, calendar) > 0
    ]
    return (
        tuple(sorted({tag_search_bytes(rule_tags[0].key, rule_tags[0].value) for rule_tags in tags}))
        if all(tags)
        else ()
    )


def _merge_ranges(part: Part, rules: Iterable[Rule], as_of_ms: int, calendar: Calendar) -> list[Stretch]:
    """Returns the fewest scan ranges that cover the prefixes of the rules."""
    ranges: list[Stretch] = []
    cutoffs = ((rule.filter.prefix or "", _compute_rule_cutoff_ms(part, rule, as_of_ms, calendar)) for rule in rules)
    for prefix, before_ms in sorted(cutoff for cutoff in cutoffs if cutoff[1] > 0):
        if ranges and prefix.startswith(ranges[-1].prefix):
            ranges[-1] = replace(ranges[-1], before_ms=max(before_ms, ranges[-1].before_ms))
        else:
            ranges.append(Stretch(part=part, prefix=prefix, before_ms=before_ms))
    return ranges


def _compute_rule_cutoff_ms(part: Part, rule: Rule, as_of_ms: int, calendar: Calendar) -> int:
    """Returns the rule's cutoff time: no action of the rule is due for a newer row. Zero or less excludes every row."""
    return max((_compute_cutoff_ms(when, as_of_ms, calendar) for when in _list_triggers(part, rule)), default=0)


def _list_triggers(part: Part, rule: Rule) -> Iterator[When]:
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


def _compute_cutoff_ms(when: When, as_of_ms: int, calendar: Calendar) -> int:
    if when.days is not None:
        return as_of_ms - when.days * calendar.day_ms
    return as_of_ms if (when.unix_ms or 0) <= as_of_ms else 0
