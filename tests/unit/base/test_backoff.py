"""The pauses of an exponential back-off."""

from dwd.base import backoff


def test_pause_doubles_up_to_the_longest_when_failures_are_counted() -> None:
    assert [backoff.exponential(count, 0.5, 3.0) for count in (0, 1, 2, 3, 5_000)] == [0.5, 1, 2, 3, 3]


def test_pause_stays_within_its_bounds_when_it_follows_the_last() -> None:
    assert [backoff.double_pause(last, 10, 50) for last in (0, 3, 10, 20, 40, 50)] == [10, 10, 20, 40, 50, 50]
