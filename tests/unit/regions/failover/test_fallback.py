"""Which nodes get clients while no region passes /health/region."""

import pytest

from dwd.regions.failover.core.fallback import Fallback

STATES = {"current": (False, False), "behind": (True, False), "isolated": (True, True)}


@pytest.mark.parametrize(
    ("history", "may_serve"),
    [
        ([("current", 1)], True),
        ([("behind", 600)], False),
        ([("behind", 60), ("current", 1)], True),
        ([("current", 1), ("isolated", 600)], True),
        ([("current", 1), ("isolated", 60), ("behind", 5)], True),
        ([("current", 1), ("down", 5)], False),
        ([("current", 1), ("down", 5), ("behind", 600)], False),
        ([("isolated", 5)], False),
        ([("isolated", 12)], True),
        ([("isolated", 12), ("behind", 1)], False),
        ([("isolated", 12), ("down", 5), ("isolated", 1)], False),
    ],
)
def test_node_serves_unless_it_was_down_and_can_catch_up(history, may_serve):
    fallback, now = Fallback(gap_seconds=3), 100
    for state, seconds in history:
        for _ in range(seconds):
            now += 1
            if state != "down":
                is_held_back, is_isolated = STATES[state]
                fallback.note_ready(now, is_held_back=is_held_back, is_isolated=is_isolated)
    assert fallback.may_serve(now) == may_serve
