"""What every test starts from: logging as nobody configured it, and quiet below warnings. One cluster of real daemons
for all integration tests that leave it healthy; log tails of every daemon when such a test fails.
"""

from __future__ import annotations

import gc
import logging
import os
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Any

import pytest
import structlog
from hypothesis import HealthCheck, settings
from xdist.scheduler import LoadScopeScheduling

from dwctl.dev.layout import ENV_PORTS, PORTS
from tests.integration.harness import ANY_MACHINE_SQL, Cluster, running

pytest_plugins = ["tests.offline"]
collect_ignore = ["clients"]  # these have an environment of their own: `make s3`
settings.register_profile("fresh", deadline=None, derandomize=False, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("dwd", settings.get_profile("fresh"), derandomize=True, database=None)
settings.load_profile("dwd")  # neither the machine's speed nor luck decides whether a change lands
OWN_CLUSTERS = (
    *("test_power_loss", "test_mixed_versions", "test_leaving_nodes", "test_quorum_loss", "test_history"),
    *("test_by_hand", "test_regions", "test_disaster", "test_disk_full", "test_broken_logs", "test_startup"),
    *("test_descriptors", "test_owasp", "test_rest"),
)
"""Files that do without the shared cluster. The long ones come first, so that no worker ends alone with one."""
SCARRING = "test_disks"
"""It leaves a lost device in the shared cluster and in its older layouts, so it comes last there."""


def pytest_configure() -> None:
    """Gives each worker its own ports: those of a node that is down look free to a cluster made beside it."""
    if worker := os.environ.get("PYTEST_XDIST_WORKER"):
        share = len(PORTS) // int(os.environ["PYTEST_XDIST_WORKER_COUNT"])
        first = PORTS[share * int(worker.removeprefix("gw"))]
        os.environ[ENV_PORTS] = f"{first}-{first + share - 1}"


class ByCluster(LoadScopeScheduling):
    """Gives one worker all tests of the shared cluster, always in the same order, and deals the others by file."""

    def _split_scope(self, nodeid: str) -> str:
        name = Path(nodeid.partition("::")[0]).stem
        return name if name in OWN_CLUSTERS else "shared"


def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> ByCluster | None:
    """Stands in for `--dist loadgroup`, whose marks xdist 3.8 silently ignores under pytest 9.2."""
    return ByCluster(config, log) if config.getoption("dist") == "loadgroup" else None


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Hides the imported modules and the collected tests from the garbage collector. They stay to the end, and every
    full collection would go through all of them again.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    places = {name: place for place, name in enumerate((SCARRING, *OWN_CLUSTERS), start=1)}
    items.sort(key=lambda item: places.get(item.path.stem, 0))


@pytest.fixture(autouse=True)
def _quiet_logs() -> None:
    """Whatever a test before this one did to structlog, which is global, ends here."""
    structlog.reset_defaults()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.WARNING))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: Any) -> Generator[None, Any, None]:
    outcome = yield
    report = outcome.get_result()
    if report.failed:
        for cluster in running:
            report.sections.append((f"logs in {cluster.root}", cluster.tails()))


@pytest.fixture(scope="session")
def six(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Six nodes with rs-4-2, for the whole run. Tests use `cluster` or `clients`, which see that it is left healthy."""
    made = Cluster(tmp_path_factory.mktemp("six"), 6, profile="rs-4-2")
    made.options = ("--sql",)
    running.append(made)
    try:
        made.up().dwctl("settings", "set", *ANY_MACHINE_SQL, "--yes").good()
        yield made
    finally:
        made.down()
        running.remove(made)
