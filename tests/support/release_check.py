"""With `--release-check FILE`, runs the tests that FILE selects from each test file, and gives a verdict on the commit.

Every test file is a subject. The check fails if no test of a subject passes, unless `--without` names that subject.
"""

import os
import tomllib
from collections import Counter
from collections.abc import Generator, Sequence
from pathlib import Path

import pytest

from tests.support import parts, scheduling, work_tree


def read_selection(path: Path) -> dict[Path, list[str]]:
    """Returns the texts that select the tests of each listed file."""
    tables = tomllib.loads(path.read_text())
    return {path.parent / folder / f"{name}.py": texts for folder in tables for name, texts in tables[folder].items()}


def select(items: Sequence[pytest.Item], selection: dict[Path, list[str]]) -> list[pytest.Item]:
    """Raises UsageError for a text that selects nothing, so that renaming a test cannot drop it from the check."""
    chosen = {item for item in items if item.path not in selection}
    for path, texts in selection.items():
        of_file = [item for item in items if item.path == path]
        for text in texts or [""]:
            if not (matches := [item for item in of_file if text in item.nodeid.partition("::")[2]]):
                raise pytest.UsageError(f"no campaign test of {path} has {text!r} in its name: correct the selection")
            chosen.update(matches)
    return [item for item in items if item in chosen]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--release-check", type=Path, metavar="FILE", help="run what FILE selects, and give a verdict")
    parser.addoption("--without", action="append", default=[], metavar="NAME", help="omit a file from the check")


def pytest_configure(config: pytest.Config) -> None:
    if path := config.getoption("release_check"):
        config.pluginmanager.register(ReleaseCheck(config, read_selection(path.absolute())))
    elif config.getoption("without"):
        raise pytest.UsageError("--without needs --release-check")


class ReleaseCheck:
    def __init__(self, config: pytest.Config, selection: dict[Path, list[str]]) -> None:
        self._selection, self._without = selection, set(config.getoption("without"))
        self._source, self._owner = work_tree.describe(config.rootpath), os.getpid()
        self._subjects, self._tested, self._skipped = set[str](), set[str](), set[str]()
        self._file_count, self._unread = 0, set[str]()
        self._verdict: list[str] = []

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.skipped:  # its markers are unknown, so it may be a subject
            self._unread.add(report.nodeid)

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> Generator[None]:
        """Puts the longest files first, so that the workers finish together."""
        yield
        if unknown := self._without - {item.path.stem for item in items}:
            raise pytest.UsageError(f"no campaign file is called {min(unknown)}: give a name such as test_image")
        self._file_count = len({item.path for item in items})
        chosen = [item for item in select(items, self._selection) if item.path.stem not in self._without]
        config.hook.pytest_deselected(items=list(set(items) - set(chosen)))
        seconds = Counter[Path]()
        for item, took in zip(chosen, parts.estimates(item.nodeid for item in chosen), strict=True):
            seconds[item.path] += took
        items[:] = scheduling.in_order(sorted(chosen, key=lambda item: (-seconds[item.path], item.path)))
        self._subjects = {item.nodeid.partition("::")[0] for item in items}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.skipped and not hasattr(report, "wasxfail"):
            self._skipped.add(report.nodeid)
        if report.failed or (report.when == "call" and report.passed):
            self._tested.add(report.nodeid.partition("::")[0])

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if os.getpid() != self._owner or session.config.getoption("collectonly"):
            return
        problems = [f"not tested: {subject}" for subject in sorted(self._subjects - self._tested)]
        if problems:
            problems.append(
                'install what these need (docs/development.md#testing), or omit them with WITHOUT="test_image ..."'
            )
        problems += [f"not tested: {file} is skipped on import: skip its tests instead" for file in self._unread]
        if work_tree.describe(session.config.rootpath) != self._source:
            problems.append("the source changed during the run: run the check in a clone of its own")
        if problems and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
        outcome = "passed" if session.exitstatus == pytest.ExitCode.OK else "FAILED"
        scope = f"{len(self._tested)} of {self._file_count} subjects tested"
        omitted = f", without {' '.join(sorted(self._without))}" if self._without else ""
        if self._skipped:
            omitted += f", skipped tests: {len(self._skipped)}"
        self._verdict = [*problems, f"release check of {self._source or 'this source'}: {outcome}, {scope}{omitted}"]

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> Generator[None]:
        yield
        for line in self._verdict:
            terminalreporter.line(line, bold=True)
