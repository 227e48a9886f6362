"""Builds the jobs and workers of backups, and their additions to the admin API."""

from functools import partial
from typing import Any

from dwd.base.json_form import from_json
from dwd.features.backup.api.peers import GrpcPeers
from dwd.features.backup.api.restore_peers import GrpcRestorePeers, restore_sources
from dwd.features.backup.capture.archiver import Archiver
from dwd.features.backup.capture.flush import flush_collected, force_flush_all
from dwd.features.backup.capture.held_blocks import release_replaced_blocks
from dwd.features.backup.capture.run_job import RunKind
from dwd.features.backup.capture.status import BackupWatch
from dwd.features.backup.capture.sweeper import HoldSweeper
from dwd.features.backup.catalogue.entries import repos
from dwd.features.backup.context import dr_context
from dwd.features.backup.maintenance.lock_job import LockKind
from dwd.features.backup.maintenance.prune_job import PruneKind
from dwd.features.backup.maintenance.registry import check_remote_unused
from dwd.features.backup.maintenance.verify_job import BackupVerifyKind
from dwd.features.backup.maintenance.watch import VerifyWatch
from dwd.features.backup.restore import progress
from dwd.features.backup.restore.attempts import AttemptSweeper
from dwd.features.backup.restore.bootstrap import BootstrapSpec, BootstrapWorker
from dwd.features.backup.restore.core.spec import RESTORE_CONTEXT
from dwd.features.backup.restore.gaps import list_places
from dwd.features.backup.restore.instant import InstantRestores
from dwd.features.backup.restore.job import RestoreKind
from dwd.features.backup.restore.notices import NoticeKeeper
from dwd.features.backup.schedules import Scheduler
from dwd.features.backup.take_over import TakeOverKind
from dwd.features.context import FeatureContext, per_node
from dwd.meta.core.control.state import Part
from dwd.meta.jobs.kinds import JobKind
from dwd.net.keys.node_encryption import decrypt_box
from dwd.net.pki.identity import Identity
from dwd.runtime.worker import Worker


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    dr, sources = dr_context(context), instant_restores(context).sources
    restore = RestoreKind(
        sources,
        partial(force_flush_all, dr),
        partial(flush_collected, dr),
        GrpcRestorePeers(context),
        partial(release_replaced_blocks, dr),
    )
    run = RunKind(dr, GrpcPeers(context), partial(list_places, dr))
    return run, restore, TakeOverKind(sources), BackupVerifyKind(dr), PruneKind(dr), LockKind(dr)


def workers(context: FeatureContext) -> tuple[Worker, ...]:
    dr = dr_context(context)
    sweeper = HoldSweeper(dr, GrpcPeers(context))
    return Scheduler(dr), Archiver(dr), sweeper, BackupWatch(dr), VerifyWatch(dr), AttemptSweeper(dr), NoticeKeeper(dr)


@per_node
def bootstrap_workers(context: FeatureContext) -> tuple[Worker, ...]:
    """Builds the worker that carries out `dwd init --from-backup`. Raises Corrupt."""
    path = context.paths.restore_order
    text = decrypt_box(context.get(Identity).sealing, path.read_bytes(), context=RESTORE_CONTEXT)
    remove = partial(path.unlink, missing_ok=True)
    return (BootstrapWorker(dr_context(context), from_json(BootstrapSpec, text), remove),)


async def add_status(context: FeatureContext, reply: Any) -> None:
    reply.reasons.extend(progress.status_lines(dr_context(context)))
    if reply.health == "healthy" and progress.why_pending(dr_context(context)):
        reply.health = "degraded"


async def check_remote(context: FeatureContext, name: str) -> None:
    """Raises Conflict if a backup repository is stored on the named remote S3 server."""
    await check_remote_unused(dr_context(context), name)


async def backup_warning(context: FeatureContext) -> str:
    """Returns the warning that disabling an encryption key does not affect existing backups.

    The warning is returned even if no repository is registered, because backups may remain in a removed one.
    """
    names = ", ".join([record.name async for record in repos(dr_context(context)).each()]) or "none"
    return (
        "existing backups are not changed: anyone with a repository identity can still read the objects "
        f"encrypted with this key; repositories of this cluster: {names}"
    )


@per_node
def instant_restores(context: FeatureContext) -> InstantRestores:
    """Builds the node's `InstantRestores`, which reads objects from a backup while they are still being restored.

    It replaces the placeholder `LazyRestores`. The backup that a restore has used is closed once it is not needed.
    """
    dr = dr_context(context)
    dr.objects.restores.port = restores = InstantRestores(restore_sources(context))
    dr.meta.view.watch(restores.sources.forget_ended, frozenset({Part.JOBS, Part.RECORDS}))
    return restores
