"""The gauges of a rebuild."""

from dwd.blocks.healing import telemetry
from dwd.blocks.healing.core.needs import Urgency
from dwd.blocks.healing.counts import Amount, WalkCounts
from tests.support.fakes.manual_clock import ManualClock


def test_progress_counts_from_the_most_that_was_left_of_each_rebuild_and_not_moves() -> None:
    counting = WalkCounts(todo={Urgency.MOVE: Amount(5, 5_000)})
    unwatch = telemetry.register_healing_gauges(lambda: counting, int, ManualClock())
    progress, seen = telemetry._PROGRESS.callbacks()[-1], []
    for left in (0, 100, 400, 100, 0, 40, 20):
        counting.todo[Urgency.DEGRADED] = Amount(1, left)
        seen.append(progress())
    unwatch()
    assert seen == [1, 0, 0, 0.75, 1, 0, 0.5]
    assert progress not in telemetry._PROGRESS.callbacks()
