"""The release check passes only if every subject ran on one source, and a resumed run loses no test and no failure."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import parts, release_check, resuming

SUITE = """
import os, pytest

@pytest.mark.parametrize("name", ["one", "two", "three", "four"])
def test_it(name):
    exec(os.environ.get(f"{__name__}_{name}", ""))
"""
INTERRUPT = "pytest.exit('interrupted')"
pytestmark = pytest.mark.slow


@pytest.fixture
def run(pytester, monkeypatch):
    """Each keyword names a test, and gives the statement that it executes."""
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makepyfile(test_a=SUITE, test_b=SUITE + '# scope="module"')
    (pytester.path / "chosen.toml").write_text('["."]\ntest_a = ["two"]')
    (pytester.path / ".gitignore").write_text("journal\n__pycache__\n.pytest_cache\n")
    for command in ("init -q", "add .", "-c user.name=t -c user.email=t@example.com commit -qm tests"):
        subprocess.run(["git", *command.split()], check=True)

    def run(*options, **statements):
        with monkeypatch.context() as patch:
            for name, statement in statements.items():
                patch.setenv(f"test_{name}", statement)
            return pytester.runpytest_inprocess(*options, plugins=[parts, release_check, resuming])

    return run


def test_listed_file_runs_its_selection_and_another_runs_whole(run):
    result = run("--release-check=chosen.toml")
    result.assert_outcomes(passed=5)
    result.stdout.re_match_lines([r"release check of \w{12}: passed, 2 of 2 subjects tested$"])
    assert result.ret == 0


@pytest.mark.parametrize(
    ("statement", "said"),
    [
        ("assert 0", "FAILED test_a.py*"),
        ("pytest.skip()", "not tested: test_a.py"),
        ("os.remove('test_b.py')", "*changed*"),
    ],
)
def test_check_fails(run, statement, said):
    result = run("--release-check=chosen.toml", a_two=statement)
    result.stdout.fnmatch_lines([said, "release check of *: FAILED*"])
    assert result.ret == 1


def test_verdict_counts_skipped_tests(run):
    result = run("--release-check=chosen.toml", b_two="pytest.skip()")
    result.stdout.fnmatch_lines(["*: passed, 2 of 2 subjects tested, skipped tests: 1"])


def test_file_that_is_skipped_on_import_fails_the_check(run, pytester):
    pytester.makepyfile(test_c="import pytest; pytest.importorskip('not_installed')")
    run("--release-check=chosen.toml").stdout.fnmatch_lines(["not tested: test_c.py *", "*: FAILED, *"])


def test_verdict_names_omitted_subjects_and_uncommitted_changes(run, pytester):
    (pytester.path / "new.py").touch()
    result = run("--release-check=chosen.toml", "--without=test_a", a_two="assert 0")
    result.stdout.fnmatch_lines(["* with uncommitted changes *: passed, 1 of 2 subjects tested, without test_a"])


@pytest.mark.parametrize("option", ["--without=test_c", "--deselect=test_a.py::test_it[two]"])
def test_name_that_matches_nothing_is_refused(run, option):
    assert run("--release-check=chosen.toml", option).ret == pytest.ExitCode.USAGE_ERROR


def test_selection_names_tests_that_exist():
    root = Path(__file__).parents[3]
    files = release_check.read_selection(root / "tests/release_check.toml")
    options = ["--collect-only", "-q", "-m", "campaign", "--release-check=tests/release_check.toml"]
    assert subprocess.call([sys.executable, "-m", "pytest", *options, *files], cwd=root) == pytest.ExitCode.OK


@pytest.mark.parametrize(("interrupted", "left"), [("a_three", 6), ("b_three", 4)])
def test_run_continues_at_the_test_or_at_the_file_that_shares_fixtures(run, interrupted, left):
    run("--resume=journal", **{interrupted: INTERRUPT})
    run("--resume=journal").assert_outcomes(passed=left)
    run("--resume=journal").assert_outcomes(passed=8)


def test_part_keeps_its_tests_when_it_continues(run):
    options = ("--resume=journal", "--part=1/2", "-v", "test_a.py")
    run(*options, a_two=INTERRUPT)
    assert re.findall(r"\[(\w+)\] PASSED", run(*options).stdout.str()) == ["two"]


def test_run_starts_again_when_the_source_has_changed(run, pytester):
    run("--resume=journal", a_three=INTERRUPT)
    pytester.makepyfile(test_b=SUITE)
    run("--resume=journal").assert_outcomes(passed=8)


def test_passes_on_a_change_that_was_undone_do_not_count(run, pytester):
    run("--resume=journal", a_one="open('new.py', 'w').close()", a_three=INTERRUPT)
    (pytester.path / "new.py").unlink()
    run("--resume=journal").assert_outcomes(passed=8)


def test_earlier_failure_counts_and_a_torn_journal_is_read(run, pytester):
    run("--resume=journal", a_one="assert 0", a_four=INTERRUPT)
    (journal,) = (pytester.path / "journal").iterdir()
    journal.write_text(journal.read_text()[:-3])
    result = run("--resume=journal")
    result.assert_outcomes(passed=7)
    assert "failed before the interruption: test_a.py::test_it[one]" in result.outlines
    assert result.ret == 1
