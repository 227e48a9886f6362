"""The cores of an exchange against a model: whatever the wire, the peer, the callers and the clock do."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.property.net.rpc.exchange_storm import survive
from tests.property.net.rpc.exchange_world import OFTEN, STEPS, live, story_of
from tests.property.net.rpc.teller_storm import tell
from tests.support.sampling import examples, sample

NUMBERS = st.integers(0, 1_000)
STORIES = st.lists(st.tuples(st.sampled_from(OFTEN * 4 + tuple(STEPS)), NUMBERS, NUMBERS), min_size=60, max_size=200)


@pytest.mark.slow
@settings(max_examples=examples(300), deadline=None)
@given(STORIES)
def test_every_request_is_settled_once_and_no_limit_is_passed_whatever_happens(
    story: list[tuple[str, int, int]],
) -> None:
    live(story)


@pytest.mark.sampled
def test_nor_in_stories_from_seeds() -> None:
    for seed in sample(range(2_000), one_in=5):
        live(story_of(seed))


@pytest.mark.sampled
def test_whoever_is_answered_has_the_right_answer_in_any_storm() -> None:
    for seed in sample(range(150), one_in=5):
        survive(seed)


@pytest.mark.sampled
def test_what_is_told_is_heard_in_order_and_once_in_any_storm() -> None:
    for seed in sample(range(100), one_in=5):
        tell(seed)
