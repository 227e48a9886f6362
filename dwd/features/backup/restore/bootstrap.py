"""Creates a new cluster from a backup.

`dwd init` writes a `BootstrapSpec` to a file on the first node, and a worker there starts the restore job.
"""

from collections.abc import Callable, Mapping
from dataclasses import field, replace

import structlog

from dwd.base.frozen import frozen
from dwd.base.ids import job_name
from dwd.blocks.placement.core.layout import decode_layout
from dwd.features.backup.catalogue.entries import Repo, repos
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved_control import SavedRemote
from dwd.features.backup.restore.core.spec import KIND
from dwd.features.backup.restore.progress import Pending, pending_restores
from dwd.features.backup.restore.settings import build_set_remote
from dwd.objects.transfer.remote_routes import record_route
from dwd.runtime.worker import Progress

_log = structlog.get_logger("dwd.dr")

PLAN_SECONDS = 3600.0
ORIGIN = "origin"
"""The name under which the new cluster registers the repository that it is restored from."""


@frozen
class BootstrapSpec:
    """Describes the initial restore. `secret` is the repository's key.

    The restore waits until the cluster has `nodes` nodes. Their number determines which replication and erasure-coding
    profiles the restored buckets can use.
    """

    location: str
    secret: bytes = field(repr=False)
    arguments: Mapping[str, str]
    nodes: int
    remote: SavedRemote | None = None


class BootstrapWorker:
    """Starts the restore on the first node. It calls `begun` once the job exists, and is idle afterwards."""

    name = "dr.founding"

    def __init__(self, dr: DrContext, spec: BootstrapSpec, begun: Callable[[], None]) -> None:
        self._dr, self._begun = dr, begun
        self._spec: BootstrapSpec | None = spec
        self._announced = False

    @property
    def idle_seconds(self) -> float:
        return 0.25 if self._spec else 3600.0

    async def work(self) -> Progress:
        """Marks the initial restore as pending, and starts its job once enough nodes have joined."""
        dr, spec = self._dr, self._spec
        if spec is None or (self._announced and self._count_nodes() < spec.nodes):
            return Progress.IDLE
        # A node that stopped before `begun` must not restore again what clients have deleted since.
        if not (await dr.jobs.page(over=True, kind=KIND, limit=1, deadline=dr.deadline())).jobs:
            if not self._announced:
                await pending_restores(dr).put(
                    ORIGIN, Pending(nodes=spec.nodes, command=_format_command(spec.arguments))
                )
                self._announced = True
                return Progress.IDLE
            if spec.remote is not None:
                await dr.meta.control(build_set_remote(dr, spec.remote), deadline=dr.deadline())
                await record_route(dr.meta, spec.remote.row, deadline=dr.deadline())
            repo = Repo(location=spec.location, read_only=True, added_unix_ms=dr.clock.unix_ms(), added_by="init")
            await repos(dr).put(ORIGIN, repo, secret=spec.secret)
            job, _ = await dr.jobs.start(KIND, spec.arguments, asked_by="init", deadline=dr.deadline(PLAN_SECONDS))
            _log.info("started restoring the cluster from a backup", job=job_name(job), location=spec.location)
        if record := await pending_restores(dr).find(ORIGIN):  # a short restore has removed it already
            await pending_restores(dr).put(ORIGIN, replace(record.value, begun=True), expected=record.revision)
        self._begun()
        self._spec = None
        return Progress.IDLE

    def _count_nodes(self) -> int:
        topology = self._dr.meta.view.topology_or_none()
        if topology is None or topology.layout is None:
            return 0
        return len({device.node for device in decode_layout(topology.layout.layout).devices})


def _format_command(arguments: Mapping[str, str]) -> str:
    """Returns the command line that asks for the same restore."""
    named = (pair for pair in arguments.items() if pair[0] != "repo")
    options = (f"--{name}" if value == "true" else f"--{name} {value}" for name, value in named)
    return " ".join(("dwctl restore", ORIGIN, *options))
