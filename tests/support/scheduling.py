"""Orders the tests, and with `--workers N` runs them in processes that are forked after one collection.

Collecting all tests takes most of a minute, and pytest-xdist would repeat that in every worker.

A worker takes one batch at a time: all tests of the shared cluster, or else one file. Tests of daemons come first, on
two workers. The other workers start after them: idle daemons use the cores for as long as their tests are held up.
With `--fill-idle` they start at once, and take a batch whenever the running tests leave the cores partly idle.

Hazard: importing a test must not start a thread or open a gRPC channel, since neither survives a fork.
"""

import multiprocessing
import os
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby, pairwise
from multiprocessing.connection import Connection, wait
from pathlib import Path
from warnings import WarningMessage

import pytest

from dwctl.dev.layout import ENV_PORTS, PORTS

DAEMON_WORKERS = 2
IDLE_CORES_MIN, IDLE_SECONDS = 0.5, 4.0
"""Another batch starts when this many cores were idle on average for this long."""
LAST_ON_SHARED = "test_disks"
"""It leaves a lost device in the shared cluster and in its older layouts."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--workers", type=int, default=1, metavar="N", help="run the tests in N processes")
    parser.addoption("--fill-idle", action="store_true", help="use more than two workers only while cores are idle")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items[:] = in_order(items)


def in_order(items: list[pytest.Item]) -> list[pytest.Item]:
    """Keeps the tests of a file together and in their order."""
    sharing = _sharing(items)
    with_daemons = {item.path for item in items if item.get_closest_marker("integration")}
    return sorted(
        items,
        key=lambda item: (item.path not in sharing, item.path not in with_daemons, item.path.stem == LAST_ON_SHARED),
    )


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool | None:
    """Returns in each worker too, so that it ends its own session and removes its files."""
    count, config = session.config.getoption("workers"), session.config
    if count < 2 or session.testsfailed or config.getoption("collectonly"):
        return None
    if config.getoption("basetemp"):
        raise pytest.UsageError("each of the --workers would empty --basetemp: set TMPDIR instead")
    pool = Pool(session)
    of_daemons = {item.nodeid for item in session.items if item.get_closest_marker("integration")}
    fills_idle = config.getoption("fill_idle")
    try:
        for number in range(count):
            while number >= DAEMON_WORKERS and not fills_idle and pool.workers and not of_daemons <= pool.finished:
                pool.receive()
            if (to_parent := pool.fork()) is not None:
                session.testsfailed = 0
                _become_worker(config, to_parent, number, count)
                for item, following in pool.claimed(only_when_idle=fills_idle and number >= DAEMON_WORKERS):
                    config.hook.pytest_runtest_protocol(item=item, nextitem=following)
                    if session.shouldfail:
                        break
                return True
        while pool.workers:
            pool.receive()
    finally:
        pool.close()
    if pool.crashes or session.shouldfail:
        session.shouldfail = "; ".join(pool.crashes) or session.shouldfail
        raise session.Failed(session.shouldfail)
    return True


@dataclass
class Worker:
    pid: int
    test: str = ""
    """The test that it has begun and not finished."""
    has_failed: bool = False


class Pool:
    """The workers, as the process that reports sees them."""

    def __init__(self, session: pytest.Session) -> None:
        sharing = _sharing(session.items)
        self._batches = [list(each) for _, each in groupby(session.items, lambda one: one.path in sharing or one.path)]
        self._session, self._next = session, multiprocessing.get_context("fork").Value("i", 0)
        self.workers: dict[Connection, Worker] = {}
        self.finished: set[str] = set()
        self.crashes: list[str] = []

    def fork(self) -> Connection | None:
        """Returns None in the parent, and in the new worker its connection to the parent."""
        reading, writing = multiprocessing.Pipe(duplex=False)
        sys.stdout.flush()
        if pid := os.fork():
            self.workers[reading] = Worker(pid)
            return None
        self.workers.clear()
        return writing

    def claimed(self, *, only_when_idle: bool) -> Iterator[tuple[pytest.Item, pytest.Item | pytest.Session]]:
        """Yields the tests of the batches that no other worker has taken, each with the test that follows it.

        The session follows the last test of a batch, so that only the session's fixtures stay.
        """
        while True:
            while only_when_idle and (seen := self._next.value) < len(self._batches):
                if idle_cores(IDLE_SECONDS) >= IDLE_CORES_MIN and self._next.value == seen:
                    break
            with self._next.get_lock():
                number, self._next.value = self._next.value, self._next.value + 1
            if number >= len(self._batches):
                return
            yield from pairwise([*self._batches[number], self._session])

    def receive(self) -> None:
        """Calls the hooks that workers have called."""
        config = self._session.config
        for connection in wait(self.workers):
            worker = self.workers[connection]
            try:
                hook, arguments = connection.recv()
            except EOFError:
                self._reap(connection)
                continue
            match hook:
                case "start":
                    worker.test = arguments["nodeid"]
                case "report":
                    report = config.hook.pytest_report_from_serializable(config=config, data=arguments)
                    worker.has_failed |= report.failed
                    config.hook.pytest_runtest_logreport(report=report)
                case "finish":
                    self.finished.add(worker.test)
                    worker.test = ""
                    config.hook.pytest_runtest_logfinish(**arguments)
                case "warning":
                    config.hook.pytest_warning_recorded.call_historic(kwargs=arguments)
        if self._session.shouldfail:
            self._next.value = len(self._batches)

    def close(self) -> None:
        """Waits until interrupted workers have stopped their daemons."""
        for connection in list(self.workers):
            self._reap(connection)

    def _reap(self, connection: Connection) -> None:
        worker = self.workers.pop(connection)
        connection.close()
        code = os.waitstatus_to_exitcode(os.waitpid(worker.pid, 0)[1])
        if worker.test or code != int(worker.has_failed):
            self.crashes.append(f"a worker ended with exit code {code} in {worker.test or 'no test'}")


@dataclass(eq=False)
class Forwarder:
    """Sends what happens in a worker to its parent."""

    config: pytest.Config
    parent: Connection
    has_begun: bool = False

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self.has_begun = True
        self.parent.send(("start", {"nodeid": nodeid}))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.parent.send(("report", self.config.hook.pytest_report_to_serializable(config=self.config, report=report)))

    def pytest_runtest_logfinish(self, nodeid: str, location: tuple) -> None:
        self.parent.send(("finish", {"nodeid": nodeid, "location": location}))

    def pytest_warning_recorded(self, warning_message: WarningMessage, when: str, nodeid: str) -> None:
        if self.has_begun:  # a new plugin is first told the warnings that the parent already has
            one = warning_message
            plain = WarningMessage(str(one.message), one.category, one.filename, one.lineno)
            self.parent.send(("warning", {"warning_message": plain, "when": when, "nodeid": nodeid, "location": None}))


def idle_cores(seconds: float) -> float:
    """Returns how many of the usable cores are idle on average during the next `seconds`."""
    usable = {f"cpu{number}" for number in os.sched_getaffinity(0)}

    def idle_ticks() -> int:
        rows = map(str.split, Path("/proc/stat").read_text().splitlines())
        return sum(int(row[4]) for row in rows if row[0] in usable)

    before = idle_ticks()
    time.sleep(seconds)
    return (idle_ticks() - before) / os.sysconf("SC_CLK_TCK") / seconds


def _become_worker(config: pytest.Config, parent: Connection, number: int, count: int) -> None:
    """Each worker needs its own ports: those of a node that is down look free to a cluster made beside it."""
    share = len(PORTS) // count
    os.environ[ENV_PORTS] = f"{PORTS[share * number]}-{PORTS[share * number] + share - 1}"
    capture = config.pluginmanager.getplugin("capturemanager")
    capture.stop_global_capturing()
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    capture.start_global_capturing()
    capture.suspend_global_capture()
    config.pluginmanager.register(Forwarder(config, parent))


def _sharing(items: list[pytest.Item]) -> set:
    """Returns the files that use the shared cluster."""
    return {item.path for item in items if "six" in item.fixturenames}
