"""When a lifecycle pass begins."""

from dwd.base.units import DAY_MS
from dwd.objects.core.lifecycle_actions import REAL_DAYS
from dwd.objects.lifecycle.core.passes import Pass, choose_pass


def test_pass_of_a_future_date_is_dropped_when_the_clock_was_set_back() -> None:
    assert choose_pass(Pass(rules="r", as_of_ms=400 * DAY_MS), "r", DAY_MS, REAL_DAYS) == Pass(
        rules="r", as_of_ms=DAY_MS
    )
