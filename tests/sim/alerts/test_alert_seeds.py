"""The engine of alerts under changes of its leader. `ALERT_SEEDS` sets how many seeds the campaign plays."""

import os
from collections.abc import Callable, Iterable
from functools import partial

import pytest

from tests.sim.alerts.world import Harm, run_one_harm, run_seed


def play_each(play: Callable[[int], object], numbers: Iterable[int], what: str) -> None:
    for number in numbers:
        try:
            play(number)
        except AssertionError as error:
            error.add_note(f"{what} {number}")
            raise


@pytest.mark.slow
@pytest.mark.parametrize(
    "harm", [Harm.KILL, *(pytest.param(one, marks=pytest.mark.campaign) for one in list(Harm)[1:])]
)
def test_one_incident_is_opened_and_resolved_when_the_leader_is_harmed_at_any_step(harm: Harm) -> None:
    play_each(partial(run_one_harm, harm), range(1, run_one_harm(None, 0) + 1), "at step")


@pytest.mark.slow
def test_nothing_is_lost_or_doubled_when_leaders_keep_changing() -> None:
    play_each(run_seed, range(6), "with seed")


@pytest.mark.campaign
def test_nothing_is_lost_or_doubled_with_many_seeds() -> None:
    play_each(run_seed, range(6, 6 + int(os.environ.get("ALERT_SEEDS", "300"))), "with seed")
