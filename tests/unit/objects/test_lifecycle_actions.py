"""What lifecycle rules want of a version: each action by itself, and which wins where several are due."""

import pytest

from dwd.base.units import DAY_MS
from dwd.objects.core.lifecycle_actions import (
    Calendar,
    Due,
    Kind,
    VersionFacts,
    due_action,
    find_expiration,
    upload_abort_due,
)
from dwd.objects.core.lifecycle_rules import Filter, Move, Rule, Rules, SmallObjects, Tag, When

NOON = 20_000 * DAY_MS + DAY_MS // 2
OLD = VersionFacts(key="logs/a", size=1_000, written_ms=NOON, tags={"team": "red"})
DAYS = tuple(When(days=days) for days in range(100))


def rules(*found: Rule, small: SmallObjects = SmallObjects.MOVE) -> Rules:
    return Rules(rules=found, small_objects=small)


def done(wanted: Rules, version: VersionFacts, days: float, *, keeps_versions: bool = False) -> tuple[str, str] | None:
    """Kind and class of what is done so many days after noon."""
    due = due_action(wanted, version, NOON + int(days * DAY_MS), keeps_versions=keeps_versions)
    return None if due is None else (due.kind.name, due.storage_class)


def test_day_is_over_at_the_midnight_behind_it() -> None:
    expires = rules(Rule(id="r", expires=DAYS[1]))
    assert done(expires, OLD, 1.49) is None
    assert done(expires, OLD, 1.5) == ("DELETE", "")
    assert done(expires, OLD, 1.5, keeps_versions=True) == ("HIDE", "")


def test_shortened_day_is_over_to_the_millisecond() -> None:
    expires = rules(Rule(id="r", expires=DAYS[2]))
    calendar = Calendar(day_ms=10_000)
    assert due_action(expires, OLD, NOON + 19_999, keeps_versions=False, calendar=calendar) is None
    assert due_action(expires, OLD, NOON + 20_000, keeps_versions=False, calendar=calendar) is not None


@pytest.mark.parametrize(
    ("filter_", "taken"),
    [
        (Filter(), True),
        (Filter(prefix="logs/"), True),
        (Filter(prefix="log/"), False),
        (Filter(tags=(Tag(key="team", value="red"),)), True),
        (Filter(tags=(Tag(key="team", value="red"), Tag(key="x"))), False),
        (Filter(larger_than=999, smaller_than=1_001), True),
        (Filter(larger_than=1_000), False),
        (Filter(smaller_than=1_000), False),
    ],
)
def test_rule_takes_what_all_of_its_filter_applies_to(filter_: Filter, taken: bool) -> None:
    assert (done(rules(Rule(id="r", filter=filter_, expires=DAYS[1])), OLD, 9) is not None) == taken


def test_rule_that_is_disabled_does_nothing() -> None:
    assert done(rules(Rule(id="r", enabled=False, expires=DAYS[1])), OLD, 9) is None


def test_permanent_deletion_goes_before_a_move_and_a_move_before_a_marker() -> None:
    both = rules(Rule(id="e", expires=DAYS[3]), Rule(id="m", moves=(Move(when=DAYS[1], storage_class="GLACIER"),)))
    assert done(both, OLD, 2) == ("MOVE", "GLACIER")
    assert done(both, OLD, 9) == ("DELETE", "")
    assert done(both, OLD, 9, keeps_versions=True) == ("MOVE", "GLACIER")
    moved = VersionFacts(key="logs/a", size=1, written_ms=NOON, tags={}, storage_class="GLACIER")
    assert done(both, moved, 9, keeps_versions=True) == ("HIDE", "")


@pytest.mark.parametrize(
    ("present", "offered", "chosen"),
    [
        ("STANDARD", ("STANDARD_IA", "GLACIER"), "GLACIER"),
        ("STANDARD", ("ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR"), "INTELLIGENT_TIERING"),
        ("STANDARD", ("INTELLIGENT_TIERING", "GLACIER"), "GLACIER"),
        ("REDUCED_REDUNDANCY", ("STANDARD_IA",), "STANDARD_IA"),
        ("GLACIER", ("STANDARD_IA", "GLACIER"), None),
        ("GLACIER", ("STANDARD_IA", "DEEP_ARCHIVE"), "DEEP_ARCHIVE"),
    ],
)
def test_object_moves_to_the_class_that_costs_least_and_never_back(
    present: str, offered: tuple[str, ...], chosen: str | None
) -> None:
    wanted = rules(*(Rule(id=name, moves=(Move(when=DAYS[1], storage_class=name),)) for name in offered))
    version = VersionFacts(key="k", size=1, written_ms=NOON, tags={}, storage_class=present)
    assert done(wanted, version, 9) == (None if chosen is None else ("MOVE", chosen))


def test_small_objects_stay_where_the_configuration_says_so() -> None:
    moves = tuple(Rule(id=name, moves=(Move(when=DAYS[0], storage_class=name),)) for name in ("STANDARD_IA", "GLACIER"))
    assert done(rules(*moves, small=SmallObjects.STAY), OLD, 9) is None
    assert done(rules(moves[0], small=SmallObjects.STAY_BUT_FOR_ARCHIVES), OLD, 9) is None
    assert done(rules(*moves, small=SmallObjects.STAY_BUT_FOR_ARCHIVES), OLD, 9) == ("MOVE", "GLACIER")
    sized = Rule(id="s", filter=Filter(larger_than=1), moves=moves[0].moves)
    assert done(rules(sized, small=SmallObjects.STAY), OLD, 9) == ("MOVE", "STANDARD_IA")


def test_noncurrent_version_ages_from_when_another_took_its_place() -> None:
    wanted = rules(Rule(id="r", expires=DAYS[1], noncurrent_days=2, noncurrent_kept=3))

    def version(newer: int) -> VersionFacts:
        return VersionFacts(key="k", size=1, written_ms=0, tags={}, noncurrent_ms=NOON, newer=newer)

    assert done(wanted, version(3), 2, keeps_versions=True) is None
    assert done(wanted, version(3), 2.5, keeps_versions=True) == ("DELETE", "")
    assert done(wanted, version(2), 99, keeps_versions=True) is None


def test_delete_marker_goes_when_nothing_is_left_behind_it() -> None:
    def marker(**changes: object) -> VersionFacts:
        return VersionFacts(**{"key": "k", "size": 0, "written_ms": NOON, "tags": {}, "marker": True, **changes})  # type: ignore[arg-type]

    swept = rules(Rule(id="r", sweeps_markers=True))
    assert done(swept, marker(alone=True), 0, keeps_versions=True) == ("DELETE", "")
    assert done(swept, marker(), 99, keeps_versions=True) is None
    by_age = rules(Rule(id="r", expires=DAYS[5]))
    assert done(by_age, marker(alone=True), 5, keeps_versions=True) is None
    assert done(by_age, marker(alone=True), 5.5, keeps_versions=True) == ("DELETE", "")
    assert done(rules(Rule(id="r", noncurrent_days=1)), marker(noncurrent_ms=NOON), 2, keeps_versions=True) is not None
    tagged = rules(Rule(id="r", filter=Filter(tags=(Tag(key="a"),)), expires=DAYS[1]))
    assert done(tagged, marker(alone=True), 99, keeps_versions=True) is None


def test_expiry_that_clients_are_told_is_the_earliest() -> None:
    wanted = rules(Rule(id="late", expires=DAYS[9]), Rule(id="early", expires=DAYS[2]), Rule(id="other", abort_days=1))
    assert find_expiration(wanted, OLD) == Due(kind=Kind.DELETE, at_ms=NOON + 5 * DAY_MS // 2, rule="early")
    assert find_expiration(rules(Rule(id="r", moves=(Move(when=DAYS[0], storage_class="GLACIER"),))), OLD) is None


def test_upload_is_given_up_by_the_earliest_rule_of_its_key() -> None:
    wanted = rules(
        Rule(id="all", abort_days=7), Rule(id="tmp", filter=Filter(prefix="tmp/"), abort_days=1), Rule(id="no")
    )
    found = upload_abort_due(wanted, "tmp/x", NOON), upload_abort_due(wanted, "x", NOON)
    assert [one.rule for one in found if one is not None] == ["tmp", "all"]
    assert upload_abort_due(rules(Rule(id="no", expires=DAYS[1])), "x", NOON) is None
