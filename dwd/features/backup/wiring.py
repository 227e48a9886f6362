"""Disaster recovery on one node: its kinds of jobs, its workers, and what the admin API uses of it."""

from __future__ import annotations

from functools import partial
from typing import Any

from dwd.api.plugins.registry import CATALOGUE
from dwd.base.json_form import from_json
from dwd.features.backup.capture.archiver import Archiver
from dwd.features.backup.capture.deleted_buckets import keep_key
from dwd.features.backup.capture.flush import force_flush_all
from dwd.features.backup.capture.run_job import RunKind
from dwd.features.backup.capture.status import BackupWatch
from dwd.features.backup.capture.sweeper import HoldSweeper
from dwd.features.backup.catalogue.entries import repos
from dwd.features.backup.catalogue.lookup import lacks_directory
from dwd.features.backup.context import DrContext
from dwd.features.backup.maintenance.lock_job import LockKind
from dwd.features.backup.maintenance.prune_job import PruneKind
from dwd.features.backup.maintenance.registry import check_remote_unused
from dwd.features.backup.maintenance.verify_job import BackupVerifyKind
from dwd.features.backup.maintenance.watch import VerifyWatch
from dwd.features.backup.restore import progress
from dwd.features.backup.restore.attempts import AttemptSweeper
from dwd.features.backup.restore.bootstrap import BootstrapSpec, BootstrapWorker
from dwd.features.backup.restore.core.spec import RESTORE_CONTEXT
from dwd.features.backup.restore.instant import InstantRestores
from dwd.features.backup.restore.job import RestoreKind
from dwd.features.backup.restore.progress import why_not_ready
from dwd.features.backup.restore.sources import Sources
from dwd.features.backup.schedules import Scheduler
from dwd.features.backup.take_over import TakeOverKind
from dwd.features.context import FeatureContext, per_node
from dwd.meta.jobs.kinds import JobKind
from dwd.meta.jobs.runner import JobRunner
from dwd.net.keys.node_encryption import decrypt_box
from dwd.net.pki.identity import Identity
from dwd.objects.buckets import require_restored
from dwd.objects.transfer.remotes import Remotes
from dwd.runtime import portable
from dwd.runtime.config.installation import Installation
from dwd.runtime.observability.health import Check
from dwd.runtime.worker import Worker


@per_node
def dr_context(context: FeatureContext) -> DrContext:
    names = frozenset(name for name, setting in CATALOGUE.items() if setting.portable)
    return DrContext(
        portable=names,
        local=frozenset(CATALOGUE) - names,
        cluster=context.cluster,
        node=context.node,
        objects=context.regions.objects,
        ring=context.keyring(),
        remotes=context.get(Remotes),
        scratch=context.paths.scratch,
        own_directories=(
            context.paths.data,
            context.paths.identity,
            *context.get(Installation).devices,
        ),
        jobs=context.jobs,
    )


def start(context: FeatureContext) -> None:
    dr = dr_context(context)
    dr.meta.deletion_finalizers.append(partial(keep_key, dr))
    dr.meta.deletion_checks.append(partial(require_restored, dr.objects))
    dr.objects.restores.port = InstantRestores(_sources(context))
    context.get(JobRunner).is_unfit = partial(lacks_directory, dr)
    context.health.add_ready("restore", restore_check(context, dr))


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    dr, sources = dr_context(context), _sources(context)
    restore = RestoreKind(sources, partial(force_flush_all, dr))
    return RunKind(dr), restore, TakeOverKind(sources), BackupVerifyKind(dr), PruneKind(dr), LockKind(dr)


def workers(context: FeatureContext) -> tuple[Worker, ...]:
    dr = dr_context(context)
    return Scheduler(dr), Archiver(dr), HoldSweeper(dr), BackupWatch(dr), VerifyWatch(dr), AttemptSweeper(dr)


def bootstrap_workers(context: FeatureContext) -> tuple[Worker, ...]:
    """Builds the worker that carries out `dwd init --from-backup`. Raises Corrupt."""
    path = context.paths.restore_order
    spec = from_json(
        BootstrapSpec, decrypt_box(context.get(Identity).sealing, path.read_bytes(), context=RESTORE_CONTEXT)
    )
    return (BootstrapWorker(dr_context(context), spec, partial(path.unlink, missing_ok=True)),)


async def add_status(context: FeatureContext, reply: Any) -> None:
    reply.reasons.extend(progress.status_lines(dr_context(context)))
    if reply.health == "healthy" and progress.why_pending(dr_context(context)):
        reply.health = "degraded"


async def check_remote(context: FeatureContext, name: str) -> None:
    await check_remote_unused(dr_context(context), name)


async def backup_warning(context: FeatureContext) -> str:
    """Says what disabling a key cannot do. Repositories that the cluster has forgotten may hold its objects too."""
    names = ", ".join([kept.name async for kept in repos(dr_context(context)).each()]) or "none"
    return (
        "backups never change: whoever has the identity of a repository can still read the objects under this key;"
        f" repositories of this cluster: {names}"
    )


def restore_check(context: FeatureContext, parts: DrContext) -> Check:
    """Returns the check of readiness. The first node knows of its order before control does."""
    path = context.paths.restore_order
    was_ordered = portable.exists(path)

    def check() -> str:
        why = why_not_ready(parts) if parts.meta.view.topology_or_none() else ""
        return why or ("this cluster is still to be restored" if was_ordered and portable.exists(path) else "")

    return check


@per_node
def _sources(context: FeatureContext) -> Sources:
    return Sources(dr_context(context))
