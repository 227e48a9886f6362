"""Tallies in control: exact however batches repeat or cross, and bounded whatever clocks say."""

from collections.abc import Iterator
from itertools import count, permutations
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control.slo_counters import table
from dwd.meta.core.control.slo_counters.commands import (
    MINUTE,
    QUARTER,
    AddTallies,
    Dimension,
    ListTallies,
    SumTallies,
    TallyCause,
    TallyCell,
    TallySpan,
    TallySum,
)
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import NEWEST
from tests.support.fakes.meta_group import EPOCH_MS, Group

NOW = EPOCH_MS // 1000 // QUARTER * QUARTER
EARLIER = NOW - 40 * QUARTER
STREAMS = (f"s{number}" for number in count())


@pytest.fixture
def control(tmp_path: Path) -> Iterator[Group]:
    group = Group(tmp_path, CONTROL_GROUP)
    for version in range(group.machine.version() + 1, NEWEST + 1):
        group.send(SetVersion(version=version))
    yield group
    group.close()


def add(control: Group, series: str = "a", start: int = EARLIER, **counts: Any) -> None:
    control.send(AddTallies(stream=next(STREAMS), sequence=1, cells=(TallyCell(series=series, start=start, **counts),)))


def summed(control: Group, series: str = "a", width: int = QUARTER, end: int = 1 << 40) -> TallySum:
    return (
        control.ask(SumTallies(series=(series,), spans=(TallySpan(width=width, start=0, end=end),))).series[0].sums[0]
    )


def blamed(control: Group, series: str = "a") -> dict[str, int]:
    return {one.name: one.bad for one in control.ask(ListTallies(series=series, start=0, end=1 << 40, causes=9)).causes}


def node(name: str, bad: int) -> tuple[TallyCause, ...]:
    return (TallyCause(dimension=Dimension.NODE, name=name, bad=bad),)


def test_batch_counts_once_when_it_comes_again_even_after_a_later_one(control: Group) -> None:
    cells = (TallyCell(series="a", start=EARLIER, total=10, bad=1),)
    existed = [control.send(AddTallies(stream="s", sequence=number, cells=cells)).existed for number in (1, 1, 2, 1)]
    assert existed == [False, True, False, True]
    assert summed(control) == summed(control, width=MINUTE) == TallySum(total=20, bad=2)


def test_second_counts_once_when_several_nodes_saw_it_in_any_order(control: Group) -> None:
    told = [(EARLIER, 0b1111, 0b0011), (EARLIER, 0b11_1110, 0b0110), (EARLIER + MINUTE, 0b1, 0b1)]
    for number, order in enumerate(permutations(told)):
        for start, seen, hit in order:
            add(control, f"o{number}", start, seen=seen, hit=hit, causes=node("n3", hit.bit_count()))
        assert summed(control, f"o{number}") == summed(control, f"o{number}", MINUTE) == TallySum(total=7, bad=4)
        assert blamed(control, f"o{number}") == {"n3": 4}


def test_maintenance_is_summed_apart_and_blames_nobody(control: Group) -> None:
    add(control, total=5, bad=1)
    add(control, total=7, bad=7, excluded=True, causes=node("n1", 7))
    assert summed(control) == TallySum(total=5, bad=1, excluded_total=7, excluded_bad=7)
    assert blamed(control) == {}


def test_counts_of_a_clock_that_is_ahead_are_booked_now(control: Group) -> None:
    add(control, start=NOW + 365 * 96 * QUARTER, total=3, bad=3)
    assert summed(control, end=NOW + QUARTER).bad == 3


def test_leader_whose_clock_jumps_a_year_ahead_deletes_no_quarter(control: Group) -> None:
    add(control, total=3)
    control.now_ms += 365 * 86_400_000
    add(control, start=NOW + 365 * 96 * QUARTER, total=1)
    assert summed(control).total == 4


def test_rows_are_bounded(control: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("QUARTERS_MAX", "CAUSES_MAX", "SERIES_MAX", "STREAMS_MAX"):
        monkeypatch.setattr(table, name, 3)
    for number in range(40):
        add(control, start=EARLIER + number * QUARTER, total=1)
    assert (summed(control).total, summed(control, width=MINUTE).total) == (3, 7 * 4 + 1)
    for bad in (5, 1, 9, 2, 7):
        add(control, start=NOW, total=bad, bad=bad, causes=node(f"n{bad}", bad))
    assert blamed(control) == {"n9": 9, "n7": 7, "n5": 5}
    for number, series in enumerate("bcd"):
        add(control, series, EARLIER + number * QUARTER, total=1)
    assert control.sql("SELECT DISTINCT series FROM tallies ORDER BY 1") == [("a",), ("c",), ("d",)]
    assert control.sql("SELECT count(*) FROM tally_streams") == [(3,)]


@pytest.mark.parametrize(
    "wrong", [{"total": 1, "bad": 2}, {"seen": 1, "hit": 2}, {"seen": 1 << 60}, {"start": 61}, {"series": "a\n"}]
)
def test_batch_that_cannot_be_is_refused_whole(control: Group, wrong: dict[str, Any]) -> None:
    cells = (TallyCell(series="a", start=EARLIER, total=1), TallyCell(**{"series": "a", "start": EARLIER, **wrong}))
    with pytest.raises(InvalidArgument):
        control.send(AddTallies(stream="s", sequence=1, cells=cells))
    assert summed(control) == TallySum()
