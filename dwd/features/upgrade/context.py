"""Holds the dependencies of the upgrade jobs on one node."""

from collections.abc import Callable, Sequence
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, NodeId
from dwd.base.limits import CALL_SECONDS
from dwd.base.releases import Release
from dwd.features.upgrade.core.values import Method
from dwd.features.upgrade.ports import Cluster, Switcher
from dwd.features.upgrade.store import UpgradeStore
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.queries import GetJob
from dwd.meta.jobs.ports import JobMeta


@frozen
class UpgradeContext:
    node: NodeId
    meta: JobMeta
    clock: Clock
    store: UpgradeStore
    cluster: Cluster
    method: Method
    """How nodes change their binary if the upgrade's spec names no method."""
    switcher: Callable[[Method], Switcher]
    """Returns the `Switcher` that changes a node's release by the given method.

    Raises InvalidArgument if this node is not set up for that method.
    """

    def deadline(self) -> float:
        return self.clock.monotonic() + CALL_SECONDS

    async def live_job(self, job: int) -> JobRow | None:
        """Reads a job's current state linearizably. Returns None if the job has finished or does not exist."""
        row = (await self.meta.read(GetJob(job=JobId(job)), deadline=self.deadline())).job
        return None if row is None or row.is_finished else row

    async def find_rollback_release(self, series: str, method: Method) -> str:
        """Returns the release to roll back to, for an upgrade in which an operator replaced the binaries manually.

        `series` is the major and minor version that ran before, such as "1.2". The result is the latest release of that
        series that is installed on the first node. If there is none, it is the release that the last recorded upgrade
        left running, provided that it belongs to `series`. Otherwise it is the first release of the series, such as
        1.2.0.
        """
        known = [Release.parse(f"{series}.0")]
        if (last := await self.store.newest()) is not None:
            known.append(Release.parse(last.source if last.going_back else last.order.target))
        installed: list[Release] = []
        with suppress(DwError):  # nodes that are switched by hand may have no supervisor
            if installation := await self.switcher(method).look(self.meta.view.topology().nodes[0]):
                installed = [release for release in installation.installed if release.series == series]
        return str(max(installed or [release for release in known if release.series == series]))

    def get_required_order(self, method: Method, *, back: bool) -> Sequence[str] | None:
        """Returns all node names in the order in which `method` must switch them, or None if any order works."""
        rows = self.switcher(method).sequence(self.meta.view.topology().nodes, back=back)
        return None if rows is None else [row.name for row in rows]
