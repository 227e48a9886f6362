"""`make scale` keeps running as the code under it changes, and says what differs from the kept table."""

from pathlib import Path

import pytest

from perf.cluster.bench_scale import PARTS
from perf.cluster.scale import failover, objects, table
from perf.cluster.scale.fleet import Fleet
from perf.cluster.scale.table import How, Row


@pytest.mark.slow
def test_every_part_gives_figures_within_its_aims_when_the_cluster_is_small(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(failover, "GROUPS", 50)
    monkeypatch.setattr(objects, "OBJECTS_A_NODE", 100)
    monkeypatch.setattr("perf.cluster.scale.fleet.SHARDS_A_NODE", 2)
    fleet = Fleet(tmp_path, 10)
    for title, measure in PARTS.values():
        untimed = {row: value for row, value in measure(fleet).items() if row.how is not How.TIMED}
        assert untimed, title
        assert not table.missed({title: {fleet.size: untimed}}), untimed


@pytest.mark.parametrize(
    ("row", "value", "kept", "shown"),
    [
        (Row("r", How.COUNTED), 1_760.0, 1_760.0, "1,760"),
        (Row("r", How.COUNTED), 1.1, 1.0, "1.1 (+10%)"),
        (Row("r", How.TIMED), 1.1, 1.0, "1.1"),
        (Row("r", How.TIMED, aim=2), 3.0, 1.0, "3 (+200%) !"),
        (Row("r", How.SIMULATED), 2.0, 0.0, "2 (was 0)"),
        (Row("r", How.COUNTED), None, 1.0, "-"),
    ],
)
def test_cell_shows_a_change_when_it_is_more_than_noise(row: Row, value: float | None, kept: float, shown: str) -> None:
    assert table.cell(row, value, kept) == shown
