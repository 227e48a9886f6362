"""Installs the backup and restore checks that must be active before the first request.

Each check imports its implementation only when it is first needed.
"""

from collections.abc import Mapping, Sequence
from functools import partial

from dwd.base.ids import NodeId
from dwd.features.backup.context import DrContext, dr_context
from dwd.features.backup.inspections import Inspection
from dwd.features.backup.usage import has_restores, starts_from_backup
from dwd.features.context import FeatureContext
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.jobs.runner import JobRunner
from dwd.objects.buckets import require_restored
from dwd.objects.regions_port import RemoteSource
from dwd.objects.restores_port import KeySpan, Restores
from dwd.runtime import lazy

_RESTORES = "dwd.features.backup.wiring:instant_restores"


def start(context: FeatureContext) -> None:
    dr = dr_context(context)
    dr.meta.deletion_finalizers.append(partial(_retain_bucket_key, dr))
    dr.meta.deletion_checks.append(partial(require_restored, dr.objects))
    dr.inspections.ask_node = partial(_ask_node, context)
    dr.objects.restores.port = LazyRestores(context)
    context.get(JobRunner).is_unfit = partial(_is_unfit_for_job, dr)
    if was_ordered := starts_from_backup(context):
        lazy.load_now("dwd.features.backup.wiring:bootstrap_workers")(context)  # a damaged file stops the start

    def why_not_ready() -> str:
        """Returns why a pending restore keeps this node from being ready, or an empty string.

        After `dwd init --from-backup`, only a local file shows that a restore is pending. The control Raft group
        records it later, so both are checked.
        """
        is_pending = dr.meta.view.topology_or_none() and dr.meta.view.has_records("restore.pending")
        why = lazy.load_now("dwd.features.backup.restore.progress:why_not_ready")(dr) if is_pending else ""
        return why or ("this cluster has not been restored yet" if was_ordered and starts_from_backup(context) else "")

    context.health.add_readiness_check("restore", why_not_ready)


class LazyRestores:
    """A placeholder that loads `InstantRestores` when a request first needs it, and is then replaced by it."""

    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    async def find(self, row: BucketRow, key: str, version: int, *, deadline: float) -> RemoteSource | None:
        return await (await self._load()).find(row, key, version, deadline=deadline)

    async def require_complete(
        self, row: BucketRow, spans: Sequence[KeySpan], version: int, *, deadline: float
    ) -> None:
        await (await self._load()).require_complete(row, spans, version, deadline=deadline)

    async def require_buckets(self, name: str) -> None:
        await (await self._load()).require_buckets(name)

    async def cover(self, row: BucketRow, key: str) -> bool:
        """Returns whether a running or unfinished restore includes this object key."""
        return has_restores(self._context) and await (await self._load()).cover(row, key)

    async def unplaced(self, row: BucketRow, key: str, version: int, *, deadline: float) -> ObjectRow | None:
        """Returns a version's backed-up row if the version is not yet restored."""
        if not has_restores(self._context):
            return None
        return await (await self._load()).unplaced(row, key, version, deadline=deadline)

    async def has_unplaced(self, row: BucketRow, *, deadline: float) -> bool:
        """Returns whether an unfinished restore has any backed-up version for this bucket."""
        return has_restores(self._context) and await (await self._load()).has_unplaced(row, deadline=deadline)

    async def _load(self) -> Restores:
        restores: Restores = await self._context.build(_RESTORES)
        return restores


async def _retain_bucket_key(dr: DrContext, row: BucketRow, deadline: float) -> None:
    if dr.meta.view.has_records("backup.track"):
        await (await lazy.load("dwd.features.backup.capture.deleted_buckets:retain_bucket_key"))(dr, row, deadline)


async def _is_unfit_for_job(dr: DrContext, kind: str, arguments: Mapping[str, str]) -> bool:
    """Returns whether another node should run the job. An arbiter is too small for a restore."""
    if kind == "backup.restore" and not (await lazy.load("dwd.features.backup.restore.peers:stores_data"))(dr, dr.node):
        return True
    return await is_job_repo_unmounted(dr, kind, arguments)


async def is_job_repo_unmounted(dr: DrContext, kind: str, arguments: Mapping[str, str]) -> bool:
    """Returns whether the job needs a repository directory that this node has not mounted."""
    reference = "dwd.features.backup.catalogue.lookup:is_repo_unmounted"
    return kind.startswith("backup.") and await (await lazy.load(reference))(dr, arguments)


async def _ask_node(context: FeatureContext, node: NodeId, policy: str) -> Inspection | None:
    ask_node = await lazy.load("dwd.features.backup.api.inspections:ask_node")
    inspection: Inspection | None = await ask_node(context, node, policy)
    return inspection
