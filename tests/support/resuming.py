"""With `--resume FOLDER`, an interrupted run continues when the same command is repeated on the same source.

A journal gets the outcome of each test, and is removed when the run reaches its end. Tests that passed are not
repeated, except in an unfinished file whose tests build on each other. A failure counts even if its repetition passes.
"""

import hashlib
import json
import os
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support import work_tree
from tests.support.parts import shares_fixtures


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--resume", type=Path, metavar="FOLDER", help="keep a journal there; continue an interrupted run")


def pytest_configure(config: pytest.Config) -> None:
    if (folder := config.getoption("resume")) and not config.getoption("collectonly"):
        if (source := work_tree.describe(config.rootpath)) is None:
            raise pytest.UsageError("--resume needs Git to tell whether the source has changed: run it in a clone")
        command = [*config.invocation_params.args, *map(os.environ.get, ("PYTEST_ADDOPTS", "CHILD_PROCESSES"))]
        name = hashlib.sha256(repr(command).encode()).hexdigest()[:12]
        config.pluginmanager.register(Journal(folder.absolute() / f"{name}.jsonl", source))


class Journal:
    """The first line of the file names the source. Each other line holds a test and its outcome."""

    def __init__(self, path: Path, source: str) -> None:
        self._path, self._source, self._owner = path, source, os.getpid()
        self._earlier: dict[str, set[str]] = {"passed": set(), "failed": set()}
        self._incomplete, self._finished = set[str](), set[str]()
        self._omitted = 0
        lines = path.read_text(errors="replace").splitlines() if path.exists() else []
        if lines[:1] != [source]:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(source)
            return
        for line in lines[1:]:
            with suppress(ValueError):  # the interruption tore the line
                test, outcome = json.loads(line)
                self._earlier[outcome].add(test)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> Generator[None]:
        """Runs last, so that the parts keep their bounds."""
        yield
        passed = self._earlier["passed"]
        repeated = set(filter(shares_fixtures, {item.path for item in items if item.nodeid not in passed}))
        done = {item for item in items if item.nodeid in passed and item.path not in repeated}
        config.hook.pytest_deselected(items=list(done))
        items[:], self._omitted = [item for item in items if item not in done], len(done)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.passed:
            self._incomplete.add(report.nodeid)
        if report.failed:
            self._append(report.nodeid, "failed")
        if report.when == "teardown":
            self._finished.add(report.nodeid)
            if report.nodeid not in self._incomplete:
                self._append(report.nodeid, "passed")

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if os.getpid() != self._owner:
            return
        if work_tree.describe(session.config.rootpath) != self._source:  # undoing the change must not revive passes
            self._path.unlink(missing_ok=True)
        if self._omitted and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK
        if session.exitstatus not in {pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED}:
            return
        if self._earlier["failed"]:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
        if all(item.nodeid in self._finished for item in session.items):
            self._path.unlink(missing_ok=True)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self._omitted:
            terminalreporter.line(f"passed before the interruption: {self._omitted}")
        for test in sorted(self._earlier["failed"]):
            terminalreporter.line(f"failed before the interruption: {test}", red=True)
        if self._path.exists():
            terminalreporter.line(f"repeat the command to continue, or remove {self._path} to start again")

    def _append(self, test: str, outcome: str) -> None:
        if os.getpid() == self._owner:  # workers send their reports here
            with self._path.open("a") as file:
                file.write("\n" + json.dumps([test, outcome]))
