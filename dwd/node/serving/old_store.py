"""Keeps a node from serving until its replica of the control group has the active version OLDEST_SERVED.

Until then the node runs only what the upgrade of an old store needs (`dwd.meta.workers.old_store`), and what an
operator needs to see its state or recover its quorum. All other code may therefore assume that version. A new replica
passes through the earlier versions too, so a node that joins waits here for a moment.
"""

from collections.abc import Callable

from dwd.base.errors import Unavailable
from dwd.base.ids import CONTROL_GROUP
from dwd.cluster.sharding.resharder import Resharder
from dwd.meta.client import MetaClient
from dwd.meta.core.versions import OLDEST_SERVED
from dwd.meta.disk.vacuum_worker import VacuumWorker
from dwd.meta.view import TOPOLOGY
from dwd.meta.workers.liveness import LivenessWorker
from dwd.meta.workers.membership import MembershipWorker
from dwd.meta.workers.old_store import OldStoreUpgrader, explain_old_store
from dwd.net.discovery.finder import Finder
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Request
from dwd.node.blocks.device_monitor import DeviceMonitor
from dwd.node.data_dir.version_guard import VersionGuard
from dwd.node.identity.renewal import CertificateWorker
from dwd.node.membership.announce import AnnounceWorker
from dwd.node.membership.removal import RemovalWorker
from dwd.node.metadata_copy.worker import MetadataCopy
from dwd.runtime.workers import WorkerRunner

EARLY_WORKERS = frozenset(
    worker.name
    for worker in (
        AnnounceWorker,
        CertificateWorker,
        DeviceMonitor,
        Finder,
        LivenessWorker,
        MembershipWorker,
        MetadataCopy,
        OldStoreUpgrader,
        RemovalWorker,
        Resharder,
        VacuumWorker,
        VersionGuard,
    )
)
EARLY_CALLS = (
    "Admin/ClusterStatus",
    "Admin/NodeStatus",
    "Admin/ListWorkers",
    "Consensus/",
    "Operators/WhoAmI",
    "Operators/IssueOperator",
)
"""The admin methods, and with a trailing slash the services, that are answered meanwhile."""


class VersionBarrier:
    """Holds back a node's workers and refuses its requests, if created below OLDEST_SERVED. It opens only once."""

    def __init__(self, meta: MetaClient, workers: WorkerRunner, middleware: Middleware) -> None:
        self._meta, self._workers, self._middleware = meta, workers, middleware
        self._unwatch: Callable[[], None] | None = None
        if meta.version(CONTROL_GROUP) < OLDEST_SERVED:
            workers.hold_all_except(EARLY_WORKERS)
            middleware.checks.insert(0, self._refuse)
            self._unwatch = meta.view.watch(self._open_if_upgraded, TOPOLOGY)

    @property
    def is_closed(self) -> bool:
        return self._unwatch is not None

    def explain(self) -> str:
        """Returns why the node does not serve yet and what to do, or an empty string."""
        return explain_old_store(self._meta) if self.is_closed else ""

    def _refuse(self, request: Request) -> None:
        if self.is_closed and request.effect is not Effect.SIGN_IN and not request.action.startswith(EARLY_CALLS):
            raise Unavailable("upgrade.old_store", self.explain(), hint="try again; see `dwctl help manual-upgrades`")

    def _open_if_upgraded(self) -> None:
        if self._unwatch is not None and self._meta.version(CONTROL_GROUP) >= OLDEST_SERVED:
            self._unwatch()
            self._unwatch = None
            # A request may be iterating over the old list.
            self._middleware.checks = [check for check in self._middleware.checks if check != self._refuse]
            self._workers.release_all()
