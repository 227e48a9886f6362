"""Orders the tests, and deals the tests of real daemons to the workers.

One worker gets all tests of the shared cluster, which come first. The others are dealt file by file.
"""

from __future__ import annotations

import os
from pathlib import PurePath
from typing import Any

import pytest
from xdist.scheduler import LoadScopeScheduling

from dwctl.dev.layout import ENV_PORTS, PORTS

OWN_CLUSTERS = (
    *("test_mixed_versions", "test_power_loss", "test_leaving_nodes", "test_quorum_loss", "test_by_hand"),
    *("test_regions", "test_disaster", "test_disk_full", "test_broken_logs", "test_startup"),
    *("test_descriptors", "test_owasp", "test_rest"),
)
"""The files of tests/integration that any worker may run, because they do without the shared cluster."""
LAST_ON_SHARED = "test_disks"
"""It leaves a lost device in the shared cluster and in its older layouts."""
SHARED = "shared cluster"


def pytest_configure() -> None:
    """Gives each worker its own ports: those of a node that is down look free to a cluster made beside it."""
    if worker := os.environ.get("PYTEST_XDIST_WORKER"):
        share = len(PORTS) // int(os.environ["PYTEST_XDIST_WORKER_COUNT"])
        first = PORTS[share * int(worker.removeprefix("gw"))]
        os.environ[ENV_PORTS] = f"{first}-{first + share - 1}"


def scope_of(nodeid: str) -> str:
    """Returns the name of the tests that run on one worker with this one."""
    file = nodeid.partition("::")[0]
    shared = file.startswith(("tests/integration/", "tests/s3/test_cluster_"))
    return SHARED if shared and PurePath(file).stem not in OWN_CLUSTERS else file


class ByCluster(LoadScopeScheduling):
    def _split_scope(self, nodeid: str) -> str:
        return scope_of(nodeid)


def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> ByCluster | None:
    """Stands in for `--dist loadgroup`, whose marks xdist 3.8 silently ignores under pytest 9.2."""
    return ByCluster(config, log) if config.getoption("dist") == "loadgroup" else None


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Keeps the tests of a file together and in their order."""
    sharing = {item.path for item in items if "six" in item.fixturenames}
    with_daemons = {item.path for item in items if item.get_closest_marker("integration")}
    items.sort(
        key=lambda item: (
            item.path not in sharing,
            item.path not in with_daemons,
            item.path.stem == LAST_ON_SHARED,
            scope_of(item.nodeid) != SHARED,
        )
    )
