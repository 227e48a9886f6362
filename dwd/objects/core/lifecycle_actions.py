"""Computes the lifecycle actions for one object version, and which one wins if several are due.

Permanent deletion wins over a change of storage class, which wins over adding a delete marker. Among expirations, the
earliest wins. Among transitions, the one to the cheapest class wins. No object moves back to a more expensive class.

Source: AWS, "How Amazon S3 handles conflicts in lifecycle configurations", "Supported lifecycle transitions",
"Lifecycle configuration elements" (when a day counts as over).
"""

from collections.abc import Iterable, Iterator, Mapping
from enum import IntEnum

from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.units import DAY_MS, KIB
from dwd.objects.core.lifecycle_rules import Move, Rule, Rules, SmallObjects, When

LATEST_MS = 253_402_214_400_000
"""The latest supported date, in Unix ms. It is the last day of 9999, so that years sent to clients have four digits."""
SMALL_OBJECT_BYTES = 128 * KIB
STANDARD = "STANDARD"
INTELLIGENT = "INTELLIGENT_TIERING"
ARCHIVES = ("GLACIER", "DEEP_ARCHIVE")
CHEAPER = ("STANDARD_IA", INTELLIGENT, "ONEZONE_IA", "GLACIER_IR", *ARCHIVES)
"""The storage classes that a transition can target, in order.

An object moves only to a class later in this list. A class that is not listed counts as coming before all of these.
"""


@frozen
class Calendar:
    """Computes when lifecycle actions are due.

    Due times are rounded up to midnight UTC, unless `day_ms`, the length of a day, has been shortened to test rules.
    """

    day_ms: int = DAY_MS

    def due_ms(self, since_ms: int, days: int) -> int:
        """Returns the due time of an action that runs `days` days after `since_ms`."""
        due = since_ms + days * self.day_ms
        return -(-due // DAY_MS) * DAY_MS if self.day_ms == DAY_MS else due

    def resolve_due_ms(self, when: When, since_ms: int) -> int:
        return when.unix_ms if when.unix_ms is not None else self.due_ms(since_ms, when.days or 0)


REAL_DAYS = Calendar()


@fast_dataclass
class VersionFacts:
    """The attributes of an object version that lifecycle rules test.

    `noncurrent_ms` is when the version was superseded, or None for the latest version.
    """

    key: str
    size: int
    written_ms: int
    tags: Mapping[str, str]
    storage_class: str = STANDARD
    noncurrent_ms: int | None = None
    newer: int = 0
    """The number of newer noncurrent versions of the key."""
    marker: bool = False
    alone: bool = False
    """Whether this is the key's only version."""


class Kind(IntEnum):
    """The kinds of action, in order of precedence."""

    DELETE = 0
    """Deletes the version permanently."""
    MOVE = 1
    """Moves the version to another storage class."""
    HIDE = 2
    """Adds a delete marker."""


@fast_dataclass
class Due:
    """An action of a rule, and when it becomes due."""

    kind: Kind
    at_ms: int
    rule: str
    storage_class: str = ""


def due_action(
    rules: Rules, version: VersionFacts, now_ms: int, *, keeps_versions: bool, calendar: Calendar = REAL_DAYS
) -> Due | None:
    """Returns the action that is due for the version now, if any."""
    due = [
        action
        for action in all_actions(rules, version, keeps_versions=keeps_versions, calendar=calendar)
        if action.at_ms <= now_ms
    ]
    return due[0] if len(due) == 1 else pick_winning_action(due)


def pick_winning_action(due: Iterable[Due]) -> Due | None:
    """Returns the action with the highest precedence among the given due actions."""
    return min(due, key=lambda action: (action.kind, -_rank_class(action.storage_class), action.at_ms), default=None)


def all_actions(
    rules: Rules, version: VersionFacts, *, keeps_versions: bool, calendar: Calendar = REAL_DAYS
) -> Iterator[Due]:
    """Yields every action, due or not, that the rules have for the version in its present state."""
    for rule in rules.rules:
        if not rule.enabled:
            continue
        if version.marker:
            yield from _plan_marker_expiry(rule, version, calendar)
        elif rule.filter.matches(version.key, version.size, version.tags):
            small = _list_classes_excluded_by_size(rules.small_objects, rule, version)
            if version.noncurrent_ms is None:
                yield from _plan_expiry(rule, version, calendar, keeps_versions=keeps_versions)
                moves, since, newer = rule.moves, version.written_ms, 0
            else:
                yield from _plan_noncurrent_expiry(rule, version, version.noncurrent_ms, calendar)
                moves, since, newer = rule.noncurrent_moves, version.noncurrent_ms, version.newer
            for move in moves:
                if newer >= move.kept and move.storage_class not in small and _is_to_cheaper_class(version, move):
                    at_ms = calendar.resolve_due_ms(move.when, since)
                    yield Due(kind=Kind.MOVE, at_ms=at_ms, rule=rule.id, storage_class=move.storage_class)


def find_expiration(rules: Rules, version: VersionFacts) -> Due | None:
    """Returns when and by which rule the latest version expires, as reported to clients."""
    expirations = [action for action in all_actions(rules, version, keeps_versions=False) if action.kind is Kind.DELETE]
    return min(expirations, key=lambda action: action.at_ms, default=None)


def upload_abort_due(rules: Rules, key: str, begun_ms: int, calendar: Calendar = REAL_DAYS) -> Due | None:
    """Returns the earliest action that aborts an incomplete upload, or None if no rule applies."""
    actions = [
        Due(kind=Kind.DELETE, at_ms=calendar.due_ms(begun_ms, rule.abort_days), rule=rule.id)
        for rule in rules.rules
        if rule.enabled and rule.abort_days is not None and rule.filter.matches_key(key)
    ]
    return min(actions, key=lambda action: action.at_ms, default=None)


def _plan_expiry(rule: Rule, version: VersionFacts, calendar: Calendar, *, keeps_versions: bool) -> Iterator[Due]:
    if rule.expires is not None:
        kind = Kind.HIDE if keeps_versions else Kind.DELETE
        yield Due(kind=kind, at_ms=calendar.resolve_due_ms(rule.expires, version.written_ms), rule=rule.id)


def _plan_noncurrent_expiry(rule: Rule, version: VersionFacts, since_ms: int, calendar: Calendar) -> Iterator[Due]:
    if rule.noncurrent_days is not None and version.newer >= rule.noncurrent_kept:
        yield Due(kind=Kind.DELETE, at_ms=calendar.due_ms(since_ms, rule.noncurrent_days), rule=rule.id)


def _plan_marker_expiry(rule: Rule, marker: VersionFacts, calendar: Calendar) -> Iterator[Due]:
    """Yields the rule's actions for a delete marker. Tag and size filters never match a marker."""
    if not rule.filter.matches_key(marker.key) or rule.filter.tests_tags_or_size:
        return
    if marker.noncurrent_ms is not None:
        yield from _plan_noncurrent_expiry(rule, marker, marker.noncurrent_ms, calendar)
    elif marker.alone and rule.sweeps_markers:
        yield Due(kind=Kind.DELETE, at_ms=marker.written_ms, rule=rule.id)
    elif marker.alone and rule.expires is not None:
        yield Due(kind=Kind.DELETE, at_ms=calendar.resolve_due_ms(rule.expires, marker.written_ms), rule=rule.id)


def _list_classes_excluded_by_size(small: SmallObjects, rule: Rule, version: VersionFacts) -> tuple[str, ...]:
    """Returns the classes for which the version is too small."""
    sized = rule.filter.larger_than is not None or rule.filter.smaller_than is not None
    if small is SmallObjects.MOVE or sized or version.size >= SMALL_OBJECT_BYTES:
        return ()
    if small is SmallObjects.STAY:
        return CHEAPER
    return tuple(name for name in CHEAPER if name not in ARCHIVES)


def _is_to_cheaper_class(version: VersionFacts, move: Move) -> bool:
    return _get_class_index(move.storage_class) > _get_class_index(version.storage_class)


def _get_class_index(storage_class: str) -> int:
    return CHEAPER.index(storage_class) if storage_class in CHEAPER else -1


def _rank_class(storage_class: str) -> int:
    """Ranks a transition's target class; the highest wins. Only the archive classes outrank INTELLIGENT_TIERING."""
    if storage_class == INTELLIGENT:
        return _get_class_index(ARCHIVES[0]) * 2 - 1
    return 2 * _get_class_index(storage_class)
