"""The monitoring tour, which verifies each of its claims on real daemons."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from perf.demos.tours import monitoring
from perf.demos.tours.record import Record


@pytest.mark.campaign
def test_pager_console_and_budget_follow_a_node_when_it_is_killed_and_returns(tmp_path: Path) -> None:
    with closing(Record(tmp_path)) as record:
        monitoring.take(record, tmp_path / "shots", calm_seconds=20)
        assert "## The month's report" in record.page()
