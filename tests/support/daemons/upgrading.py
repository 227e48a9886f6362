"""What the campaign of upgrades shares: clusters of real wheels under clients, and waiting for an upgrade."""

import compileall
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from dwctl.dev import processes
from dwctl.dev.layout import DevFolder
from dwd.base.errors import DwError
from dwd.base.releases import PREVIOUS_SERIES, THIS_SERIES
from perf.upgrade import wheels
from perf.upgrade.lab import Lab, founded, stock
from perf.upgrade.traffic import Traffic
from tests.support import child_processes
from tests.support.daemons.harness import Cluster, running, until

PATIENCE_SECONDS = 600.0
RATE = float(os.environ.get("UPGRADE_RATE", "15"))
"""Requests a second."""
SPARSE_RATE = 3.0
"""Too few requests for a short soak to compare latencies, which depend on the machine's other load."""
QUICKLY = ("--waive", "backups", "--drain", "1s", "--yes")
AT_ONCE = ("--soak", "0s", *QUICKLY)
TAGGED_VERSION, THIS_VERSION, NEXT_VERSION = PREVIOUS_SERIES.version, THIS_SERIES.version, THIS_SERIES.version + 1


@contextmanager
def obeying_switch() -> Iterator[None]:
    """Gives the daemons that start in this block their child processes."""
    with pytest.MonkeyPatch.context() as patch:
        for name, value in child_processes.daemon_environment().items():
            patch.setenv(name, value)
        yield


@contextmanager
def serving(root: Path, release: str, *later: str, nodes: int = 3, rate: float = RATE) -> Iterator[tuple[Lab, Traffic]]:
    """Founds a cluster with `release`, and has clients work on it. In the end every promise to them has to hold."""
    for past in wheels.COMMITS.keys() & {release, *later}:
        require_tag(past)
    shown = Cluster(root / "lab", nodes)
    running.append(shown)
    with obeying_switch(), founded(shown.root, stock(release, *later), release, nodes=nodes) as lab:
        for name in lab.names:
            child_processes.require_running(processes.live_pid(DevFolder(root=lab.folder), name))
        with lab.traffic(rate) as traffic:
            await_requests(traffic)
            yield lab, traffic
            await_requests(traffic)
        assert traffic.read_back()
        assert traffic.seen.wrong == []
        shown.wait_whole(pages=True)
    running.remove(shown)  # it stays after a failure, so that its logs are shown


def require_tag(release: str = wheels.TAGGED) -> str:
    """Returns the commit of a past release. Skips the test where the repository lacks it."""
    try:
        return wheels.tagged_commit(release)
    except wheels.NotBuilt as error:
        pytest.skip(str(error))


def export_release(release: str, target: Path) -> Path:
    """Writes the source of a past release into `target`, and returns that. Skips the test like `require_tag`."""
    target.mkdir(exist_ok=True)
    wheels.export_commit(require_tag(release), target)
    compileall.compile_dir(target, quiet=1)  # where Python may not cache, each start would compile it again
    return target


def eventually[T](what: str, probe: Callable[[], T]) -> T:
    """Waits like `until`, also through times in which no node answers."""

    def look() -> T:
        try:
            return probe()
        except DwError as error:
            raise AssertionError(error) from error

    return until(what, look, seconds=PATIENCE_SECONDS)


def await_upgrade[T](lab: Lab, what: str, holds: Callable[[dict[str, Any]], T]) -> T:
    """Waits until `holds` makes something true of what `dwctl upgrade status --json` would print."""
    return eventually(what, lambda: holds(lab.upgrade()))


def phase(status: dict[str, Any]) -> str:
    return str((status.get("upgrade") or {}).get("phase", ""))


def await_rest(lab: Lab) -> dict[str, Any]:
    """Returns the status once no job works on the upgrade."""
    return await_upgrade(lab, "the job is over", lambda found: phase(found) and not found.get("job") and found)


def await_release(lab: Lab, release: str) -> None:
    eventually(f"every node runs {release}", lambda: set(lab.releases().values()) == {release})


def await_requests(traffic: Traffic, count: int = 30) -> None:
    """Returns once so many more requests have succeeded."""
    requests, before = traffic.seen.requests, len(traffic.seen.requests)
    eventually("clients are served", lambda: sum(not one.failed for one in requests[before:]) >= count)


def require_no_failure(traffic: Traffic) -> None:
    assert [one for one in traffic.seen.requests if one.failed][:3] == []


def versions(lab: Lab) -> set[int]:
    """Returns the active versions of the groups."""
    return {group["version"] for group in lab.ask("raft", "status")["groups"]}
