"""What every test starts from: logging as nobody configured it, and quiet below warnings. One cluster of real daemons
for all integration tests that leave it healthy; log tails of every daemon when such a test fails.
"""

import gc
import logging
import os
import signal
import sys
from collections.abc import Generator, Iterator
from contextlib import ExitStack
from typing import Any

import pytest
import structlog

import dwd.node.features  # noqa: F401 - it registers services, jobs and settings

# This must precede the import of these packages.
pytest.register_assert_rewrite(
    *(f"tests.support.{area}" for area in ("blocks", "daemons", "features", "meta", "node", "objects", "regions", "s3"))
)

from tests.support import child_processes  # noqa: E402
from tests.support.daemons.forked import forking  # noqa: E402
from tests.support.daemons.harness import ANY_MACHINE_SQL, Cluster, running  # noqa: E402

SIX = pytest.StashKey[ExitStack]()
"""Closing it stops the shared cluster."""
PLAIN = structlog.dev.ConsoleRenderer(colors=False, exception_formatter=structlog.dev.plain_traceback)
"""The default draws each traceback with its local variables, which takes longer than most tests."""
pytest_plugins = [
    "pytester",
    "tests.support.memory_files",
    "tests.support.offline",
    "tests.support.parts",
    "tests.support.sampling",
    "tests.support.scheduling",
    "tests.support.release_check",  # this and the next import those above
    "tests.support.resuming",
]
collect_ignore = ["clients"]  # these have an environment of their own: `make s3`


def pytest_configure() -> None:
    # A shell ignores SIGINT in its background jobs. Programs that the tests interrupt must not inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if os.environ.get(child_processes.SWITCH) and child_processes.are_enabled():
        os.environ.update(child_processes.daemon_environment())


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Hides the imported modules and the collected tests from the garbage collector. They stay to the end, and every
    full collection would go through all of them again. Collections stay rare afterwards, as in the daemon.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(5_000)
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Tests of daemons fork their commands and their daemons."""
    if not item.get_closest_marker("integration"):
        return (yield)
    with forking(first_node=not item.get_closest_marker("campaign")):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None]:
    """Stops the shared cluster after the last file that uses it: six idle daemons take a quarter of a core."""
    try:
        yield
    finally:
        if SIX in item.config.stash and nextitem and nextitem.path != item.path:
            later = item.session.items[item.session.items.index(item) + 1 :]
            if not any("six" in one.fixturenames for one in later):
                item.config.stash[SIX].close()
                del item.config.stash[SIX]


@pytest.fixture
def no_trash(monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes the nodes in this process release deleted data at once, as with `trash.period` off."""
    monkeypatch.setattr("dwd.meta.trash.marking.trash_seconds", lambda *_: 0)


@pytest.fixture(autouse=True)
def _quiet_logs() -> None:
    """Whatever a test before this one did to structlog, which is global, ends here."""
    structlog.reset_defaults()
    *processors, _ = structlog.get_config()["processors"]
    structlog.configure(
        processors=[*processors, PLAIN], wrapper_class=structlog.make_filtering_bound_logger(logging.WARNING)
    )


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: Any) -> Generator[None, Any]:
    outcome = yield
    report = outcome.get_result()
    if report.failed:
        for cluster in running:
            report.sections.append((f"logs in {cluster.root}", cluster.tails()))


@pytest.fixture(scope="session")
def six(tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Six nodes with rs-4-2, for the whole run. Tests use `cluster` or `clients`, which see that it is left healthy."""
    made = Cluster(tmp_path_factory.mktemp("six"), 6, profile="rs-4-2")
    made.options = ("--sql",)
    with ExitStack() as afterwards:
        request.config.stash[SIX] = afterwards
        running.append(made)
        afterwards.callback(running.remove, made)
        afterwards.callback(made.down)
        with forking(first_node=False):  # a voter of every group has a hash seed of its own
            made.up()
        made.dwctl("settings", "set", *ANY_MACHINE_SQL, "--yes").good()
        yield made


@pytest.fixture(autouse=True, scope="session")
def ignore_finalizers_at_the_recursion_limit():
    """Many tests parse deeply nested input. A collection at that depth leaves no stack for other tests' finalizers."""
    report = sys.unraisablehook
    sys.unraisablehook = lambda unraisable: None if unraisable.exc_type is RecursionError else report(unraisable)
    yield
    sys.unraisablehook = report
