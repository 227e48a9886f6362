"""The time that the alert BucketEmptied offers for an undo."""

import pytest

from dwd.features.trash.core.emptying import find_start_ms

SAMPLED = 1_000_000
UPLOADED = SAMPLED - 5_000
LATER = [(UPLOADED, SAMPLED + number) for number in range(20)]


@pytest.mark.parametrize(
    ("other", "start_ms"),
    [
        pytest.param((UPLOADED, SAMPLED - 400), SAMPLED - 401, id="in flight at the last sample"),
        pytest.param((0, UPLOADED - 1), SAMPLED - 1, id="deleted before the uploads"),
        pytest.param((SAMPLED + 5, SAMPLED + 9), SAMPLED - 1, id="uploaded meanwhile"),
    ],
)
def test_start_lies_before_the_first_deletion_and_after_the_uploads(other, start_ms):
    assert find_start_ms([other, *LATER], SAMPLED, is_whole=True) == start_ms


def test_start_allows_for_keys_that_were_not_read():
    assert UPLOADED < find_start_ms(LATER, SAMPLED, is_whole=False) < SAMPLED - 1_000


@pytest.mark.parametrize("read", [[], [(0, SAMPLED + 90_000 + number) for number in range(20)]])
@pytest.mark.parametrize("earliest_ms", [SAMPLED, SAMPLED - 120_000])
def test_start_lies_before_the_decline_if_the_keys_that_were_read_went_last(read, earliest_ms):
    assert find_start_ms(read, earliest_ms, is_whole=False) < earliest_ms
