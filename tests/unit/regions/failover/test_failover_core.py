"""Suspicion, verdicts, and the laws of the moves on a charter."""

from contextlib import suppress
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.base.errors import Conflict, NotFound, SafetyRefused
from dwd.base.failovers import FailoverKind, Outcome
from dwd.base.ids import RegionId
from dwd.base.regions import Federation, FederationConfig, Region, RegionState
from dwd.regions.failover.core import transitions
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.phi import PHI_SUSPECT, Detector
from dwd.regions.failover.core.reports import FRESH_MS, Observation, Outlook, RegionReport
from dwd.regions.failover.job_spec import FailoverSpec

A_TO_B = FailoverSpec(source=RegionId(1), target=RegionId(2))


def charter_of(names: str) -> FederationConfig:
    regions = tuple(Region(number=RegionId(number), name=name) for number, name in enumerate(names, 1))
    return FederationConfig(identity="x", revision=1, regions=regions)


def matrix_of(names: str, deaf: str, now: int = 0) -> Matrix:
    """Returns what `a` knows. "ab" in `deaf` says that a has not heard b for a minute."""
    charter = charter_of(names)

    def observation(by: Region, of: Region) -> Observation:
        seen = Observation(region=of.number)
        return replace(seen, trouble="lost", phi=99, silent_ms=60_000) if by.name + of.name in deaf else seen

    reports = tuple(
        RegionReport(
            region=by.number,
            at_unix_ms=0,
            observations=tuple(observation(by, of) for of in charter.regions if of != by),
        )
        for by in charter.regions
    )
    return Matrix(Federation(own=charter.regions[0], charter=charter), Outlook(now_unix_ms=now, reports=reports))


@pytest.mark.parametrize(
    ("names", "deaf", "partition", "healths", "lost"),
    [
        ("abc", "", "none", "healthy healthy healthy", ""),
        ("abc", "ab", "one-way", "healthy degraded healthy", ""),
        ("abc", "ab ba", "single-link", "degraded degraded healthy", ""),
        ("abc", "ac bc", "isolated-minority", "healthy healthy unhealthy", "c"),
        ("abc", "ab ac", "isolated-majority", "unknown unhealthy unhealthy", ""),
        ("abcd", "ac ad bc bd", "split", "healthy healthy unhealthy unhealthy", ""),
        ("abcde", "ae be ce", "one-way", "healthy healthy healthy healthy degraded", ""),
    ],
)
def test_verdicts_follow_who_hears_whom(names: str, deaf: str, partition: str, healths: str, lost: str) -> None:
    matrix = matrix_of(names, deaf)
    regions = matrix.federation.charter.regions
    assert (matrix.classify_partition(), " ".join(matrix.health(one)[0] for one in regions)) == (partition, healths)
    assert "".join(one.name for one in regions if matrix.is_lost(one, 60)) == lost
    assert not any(matrix.is_lost(one, 61) for one in regions)
    assert matrix_of(names, deaf, now=FRESH_MS + 1).classify_partition().value == "unknown"


def test_suspicion_comes_later_when_answers_were_irregular() -> None:
    steady, shaky = Detector(expected_seconds=2, since=0), Detector(expected_seconds=2, since=0)
    for second in range(2, 61, 2):
        steady.record_response(second)
        if second % 6 != 2:
            shaky.record_response(second)
    assert max(steady.phi(65), shaky.phi(67)) < PHI_SUSPECT < min(steady.phi(67), shaky.phi(75))
    steady.record_response(3_600)
    assert steady.phi(3_607) > PHI_SUSPECT


def test_one_region_an_hour_is_failed_over_unasked_however_many_records_follow() -> None:
    assert not transitions.may_auto_fail_over(charter_of("abc"), 0)
    charter = transitions.fence(
        transitions.set_auto_failover(charter_of("abc"), 60), A_TO_B.build_record(FailoverKind.AUTOMATIC)
    )
    for number in range(2 * transitions.RECORDS_MAX):
        charter = transitions.cancel(charter, A_TO_B.build_record(FailoverKind.PLANNED, name=str(number)))
    assert len(charter.failovers) == transitions.RECORDS_MAX
    assert not transitions.may_auto_fail_over(charter, transitions.AUTOMATIC_EVERY_MS - 1)
    assert transitions.may_auto_fail_over(charter, transitions.AUTOMATIC_EVERY_MS)


def moved(charter: FederationConfig, move: int, ends: list[int], manner: FailoverKind) -> FederationConfig:
    record = FailoverSpec(source=RegionId(ends[0]), target=RegionId(ends[1])).build_record(manner, name=f"{ends}")
    source = charter.region_by_number(record.source)
    with suppress(Conflict, NotFound, SafetyRefused):
        return (
            lambda: transitions.begin(charter, record),
            lambda: transitions.switch_clients(charter, record.name),
            lambda: transitions.cancel(charter, record),
            lambda: transitions.fence(
                charter,
                replace(record, name=f"fence {ends}", manner=FailoverKind.UNPLANNED),
                opening=manner is FailoverKind.BACK,
            ),
            lambda: transitions.readmit(charter, source, 1),
            lambda: transitions.reopen(charter, source.name),
            lambda: transitions.remove(charter, source.number),
        )[move]()
    return charter


@given(
    st.lists(
        st.tuples(st.integers(0, 6), st.permutations([1, 2, 3]), st.sampled_from(list(FailoverKind)[:3])), max_size=30
    )
)
def test_the_invariants_hold_when_moves_come_in_any_order(story: list[tuple[int, list[int], FailoverKind]]) -> None:
    charter = charter_of("abc")
    for step in story:
        before, charter = charter, moved(charter, *step)
        assert moved(charter, *step) == charter
        assert any(one.takes_writes for one in charter.regions)
        assert len(charter.members()) <= len(before.members())
        running = [
            charter.region_by_number(one.source).state for one in charter.failovers if one.outcome is Outcome.RUNNING
        ]
        assert running in ([], [RegionState.DRAINING])
