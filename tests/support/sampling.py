"""Lets a test of many like cases try a sample of them in `make test`, and all of them in the campaign.

The campaign runs the tests that are marked `sampled`, with `--thorough`. Hypothesis tests get that mark by themselves.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import HealthCheck, is_hypothesis_test, settings

EXAMPLES = 100
"""Hypothesis's own default."""
ONE_EXAMPLE_IN = 4

_run = SimpleNamespace(thorough=False, item=None)


def examples(count: int) -> int:
    """Returns the `max_examples` of a property that deserves `count`."""
    return count if _run.thorough else max(count // ONE_EXAMPLE_IN, min(count, 10))


def sample[T](cases: Iterable[T], *, one_in: int) -> Iterator[T]:
    """Returns evenly spaced cases. `one_in` should share no factor with a period of the cases."""
    if _run.thorough or _run.item is None or _run.item.get_closest_marker("campaign"):
        return iter(cases)
    assert _run.item.get_closest_marker("sampled"), "mark the test `sampled`, so that the campaign tries every case"
    return islice(cases, 0, None, one_in)


def by_form[T](*, short: T, long: T) -> T:
    """Returns the size or duration of a campaign test: `long` in the campaign, and `short` in the release check."""
    return long if _run.thorough else short


def seeds(count: int) -> list[Any]:
    """Returns parameters: the first seed for `make test`, and the others for the campaign."""
    return [0, *(pytest.param(seed, marks=pytest.mark.campaign) for seed in range(1, count))]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--thorough", action="store_true", help="try every sampled case, and run the long forms")


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Neither the machine's speed nor luck decides whether a change lands, unless `--hypothesis-profile=fresh`."""
    config.addinivalue_line("markers", "sampled: `make test` tries a sample of its cases, and the campaign all")
    _run.thorough = config.getoption("thorough")
    count, slow = examples(EXAMPLES), [HealthCheck.too_slow]
    settings.register_profile("fresh", max_examples=count, deadline=None, derandomize=False, suppress_health_check=slow)
    settings.register_profile("dwd", settings.get_profile("fresh"), derandomize=True, database=None)
    settings.load_profile("dwd")


def pytest_itemcollected(item: pytest.Function) -> None:
    if is_hypothesis_test(item.obj):
        item.add_marker("sampled")


def pytest_runtest_call(item: pytest.Item) -> None:
    _run.item = item
