"""The monitoring tour, which verifies each of its claims on real daemons."""

from contextlib import closing
from pathlib import Path

import pytest

from perf.demos.tours import monitoring
from perf.demos.tours.record import Record
from tests.support.sampling import by_form


@pytest.mark.campaign
def test_pager_console_and_budget_follow_a_node_when_it_is_killed_and_returns(tmp_path: Path) -> None:
    with closing(Record(tmp_path)) as record:
        monitoring.take(
            record,
            tmp_path / "shots",
            objects=by_form(short=300, long=monitoring.OBJECTS),
            calm_seconds=by_form(short=5, long=20),
            paged_seconds_max=by_form(short=120, long=monitoring.PAGED_SECONDS_MAX),
        )
        assert "## The month's report" in record.page()
