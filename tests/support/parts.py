"""Splits the selected tests into parts that take about equally long: `pytest -m campaign --part 2/8`.

A part is a run of neighbouring tests, so that they still share their clusters and keep their order.
A file with a module-scoped fixture stays whole, because its tests may build on each other.
The parts are cut by the times in `campaign_seconds.json`. `--record-seconds` writes that file for the selected tests,
with new times for those that passed. Give it the whole campaign, or one of its parts.
"""

import argparse
import json
import re
from collections import Counter, defaultdict
from collections.abc import Generator, Iterable, Sequence
from itertools import accumulate, groupby
from math import ceil
from pathlib import Path
from statistics import fmean

import pytest

RECORD = Path(__file__).parents[1] / "campaign_seconds.json"
UNRECORDED_SECONDS = 90
"""The estimate for a test without a time, when no other test of its file has one either."""
SELECTED = pytest.StashKey[list[str]]()


def parse_part(text: str) -> tuple[int, int]:
    found = re.fullmatch(r"(\d+)/(\d+)", text)
    if found is None or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError(f"{text!r} is not a part: write i/n with i from 1 to n, such as 2/8")
    return int(found[1]), int(found[2])


def part_numbers(seconds: Sequence[int], count: int) -> list[int]:
    """Returns the part of each test, from 1 to `count`: the part in which the middle of the test lies."""
    total = sum(seconds)
    return [1 + (2 * end - own) * count // (2 * total) for own, end in zip(seconds, accumulate(seconds), strict=True)]


def recorded() -> dict[str, int | None]:
    """Returns the tests in their order. One that has not been timed has None."""
    return json.loads(RECORD.read_text())


def estimates(tests: Iterable[str]) -> list[int]:
    """Returns the seconds of each test. One without a time counts as the mean of its file."""
    known, by_file = recorded(), defaultdict[str, list[int]](list)
    for test, took in known.items():
        by_file[test.partition("::")[0]] += [took] if took else []
    return [known.get(test) or ceil(fmean(by_file[test.partition("::")[0]] or [UNRECORDED_SECONDS])) for test in tests]


def shares_fixtures(path: Path) -> bool:
    """Returns whether the tests of a file may build on each other."""
    return 'scope="module"' in path.read_text()


def assign_parts(tests: Sequence[str], count: int, root: Path) -> list[int]:
    """Returns the part of each test. The tests' paths are relative to `root`."""
    units: list[list[int]] = []
    for path, pairs in groupby(zip(tests, estimates(tests), strict=True), lambda pair: pair[0].partition("::")[0]):
        seconds = [took for _, took in pairs]
        units += [seconds] if shares_fixtures(root / path) else [[took] for took in seconds]
    numbers = part_numbers([sum(unit) for unit in units], count)
    return [number for unit, number in zip(units, numbers, strict=True) for _ in unit]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", type=parse_part, metavar="I/N", help="run only the I-th of N parts of the tests")
    parser.addoption("--record-seconds", action="store_true", help=f"write the times of the tests into {RECORD.name}")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("record_seconds"):
        config.pluginmanager.register(Recorder())


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None]:
    """Runs after the tests have been selected and sorted."""
    yield
    config.stash[SELECTED] = [item.nodeid for item in items]
    if part := config.getoption("part"):
        numbers = assign_parts(config.stash[SELECTED], part[1], config.rootpath)
        numbered = list(zip(items, numbers, strict=True))
        config.hook.pytest_deselected(items=[item for item, number in numbered if number != part[0]])
        items[:] = [item for item, number in numbered if number == part[0]]


class Recorder:
    """Adds up the set-up, call and teardown of each test."""

    def __init__(self) -> None:
        self.seconds = Counter[str]()
        self.incomplete = set[str]()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.seconds[report.nodeid] += report.duration
        if not report.passed:
            self.incomplete.add(report.nodeid)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """The record holds the tests of all parts, in their order."""
        passed = {test: max(1, round(took)) for test, took in self.seconds.items() if test not in self.incomplete}
        known = recorded() | passed
        record = {test: known.get(test) for test in session.config.stash[SELECTED]}
        RECORD.write_text(json.dumps(record, indent=0) + "\n")
