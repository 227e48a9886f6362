"""With `--workers`, every test runs once, and no failure or crash of a worker goes unreported."""

import sys
from pathlib import Path

import pytest

NOTING = """
import os, pytest

@pytest.fixture
def six(): ...

{mark}
def test_notes({fixture}):
    with open("ran", "a") as file:
        print(__name__, os.getpid(), file=file)
"""


@pytest.fixture
def run(pytester, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makeini("[pytest]\nmarkers = integration")
    return lambda: pytester.run(
        sys.executable, "-m", "pytest", "-p", "tests.support.scheduling", "--workers", "3", timeout=300
    )


@pytest.mark.slow
def test_each_test_is_reported_once_and_the_shared_cluster_has_one_worker(pytester, run) -> None:
    shared, alone = NOTING.format(mark="@pytest.mark.integration", fixture="six"), NOTING.format(mark="", fixture="")
    failing = "import warnings\ndef test_fails():\n print('its output')\n warnings.warn('careful')\n assert 1 == 2"
    pytester.makepyfile(test_a=shared, test_b=alone, test_c=shared, test_d=failing)
    result = run()
    result.assert_outcomes(passed=3, failed=1, warnings=1)
    result.stdout.fnmatch_lines(["E*assert 1 == 2", "its output"])
    result.stdout.no_fnmatch_line("*a worker ended*")
    assert result.ret == pytest.ExitCode.TESTS_FAILED
    (_, first), _, (_, second) = sorted(map(str.split, (pytester.path / "ran").read_text().splitlines()))
    assert first == second


def test_run_fails_and_names_the_test_when_a_worker_dies(pytester, run) -> None:
    pytester.makepyfile(test_a="import os\ndef test_dies(): os._exit(0)")
    result = run()
    result.stdout.fnmatch_lines(["*a worker ended with exit code 0 in test_a.py::test_dies*"])
    assert result.ret == pytest.ExitCode.TESTS_FAILED
