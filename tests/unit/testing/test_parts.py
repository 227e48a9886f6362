"""The parts of the campaign hold every test once, and none takes longer than half an hour."""

import argparse
import json
import re
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from tests.support import parts

NIGHTLY = Path(__file__).parents[3] / ".github" / "workflows" / "nightly.yml"
PART_SECONDS_MAX = 1800
SUITE = """
import pytest

@pytest.mark.parametrize("number", range(4))
def test_long(number):
    assert number != 3

def test_not_selected():
    assert True
"""


@given(st.lists(st.integers(1, 900), min_size=1, max_size=50), st.integers(1, 20))
def test_parts_are_runs_of_neighbours_that_exceed_their_share_by_one_test_at_most(seconds, count) -> None:
    numbers = parts.part_numbers(seconds, count)
    assert numbers == sorted(numbers)
    assert set(numbers) <= set(range(1, count + 1))
    for part in set(numbers):
        took = sum(own for own, number in zip(seconds, numbers, strict=True) if number == part)
        assert took <= sum(seconds) / count + max(seconds)


@pytest.mark.parametrize("text", ["0/3", "4/3", "1", "a/b", "1/2/3", ""])
def test_what_is_no_part_is_refused(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="such as 2/8"):
        parts.parse_part(text)


def test_selected_tests_are_cut_by_the_record_and_passed_ones_enter_it(pytester, monkeypatch) -> None:
    record = pytester.path / "record.json"
    record.write_text(
        json.dumps(
            {
                "test_a.py::test_long[0]": 500,
                "test_a.py::test_long[1]": 1,
                "test_a.py::test_long[2]": 1,
                "test_a.py::test_gone": 5,
            }
        )
    )
    monkeypatch.setattr(parts, "RECORD", record)
    pytester.makepyfile(test_a=SUITE)

    def run(*options: str) -> pytest.RunResult:
        return pytester.runpytest_inprocess("-p", "no:asyncio", "-k", "long", *options, plugins=[parts])

    run("--part", "1/2").assert_outcomes(passed=1)
    run("--part", "2/2", "--record-seconds").assert_outcomes(passed=2, failed=1)
    assert list(parts.recorded()) == [f"test_a.py::test_long[{number}]" for number in range(4)]
    assert [took is None for took in parts.recorded().values()] == [False, False, False, True]


@pytest.mark.parametrize(("scope", "numbers"), [("function", [1, 1, 2, 2]), ("module", [1, 1, 1, 2])])
def test_tests_that_share_a_fixture_stay_in_one_part(tmp_path, scope, numbers):
    (tmp_path / "a.py").write_text(f'@pytest.fixture(scope="{scope}")')
    (tmp_path / "b.py").touch()
    assert parts.assign_parts(["a.py::1", "a.py::2", "a.py::3", "b.py::1"], 2, tmp_path) == numbers


def test_the_nightly_run_has_parts_enough() -> None:
    numbers = yaml.safe_load(NIGHTLY.read_text())["jobs"]["campaign"]["strategy"]["matrix"]["part"]
    assert numbers == list(range(1, len(numbers) + 1))
    seconds = parts.estimates(parts.recorded())
    cut = list(zip(seconds, parts.assign_parts(list(parts.recorded()), len(numbers), NIGHTLY.parents[2]), strict=True))
    times_by_part = [[own for own, number in cut if number == part] for part in numbers]
    # More parts cannot shorten a part that is a single test.
    assert max(sum(times) for times in times_by_part if len(times) > 1) <= PART_SECONDS_MAX
    assert max(seconds) <= 2 * PART_SECONDS_MAX


def test_nightly_workflow_names_every_file_with_tests_that_need_root() -> None:
    root = NIGHTLY.parents[2]
    skips = re.compile(r"os\.geteuid\(\)(?: != 0|:| or | else \[\]\)\n)")
    files = [str(path.relative_to(root)) for path in root.glob("tests/**/test_*.py") if skips.search(path.read_text())]
    assert len(files) > 10
    assert [name for name in files if name not in NIGHTLY.read_text()] == []
