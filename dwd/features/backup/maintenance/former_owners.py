"""Fences off the uploads that a repository's former owners may still have under way.

Only a former owner knows which files those uploads reference. The first prune after a takeover therefore makes sure
that they never count: it gives up the next backup number, and records where each inherited archive ends.
"""

from __future__ import annotations

from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.repo_lock import Withdrawal
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.chain import read_chain, stub_lost_manifest
from dwd.features.backup.repository.core.segments import shard_folder
from dwd.features.backup.repository.core.values import ArchiveFence
from dwd.features.backup.repository.inventory import list_archive_entries
from dwd.features.backup.repository.repository import Repository
from dwd.meta.jobs.kinds import RunningJob

FENCES_MAX = 128
"""Only this many of the newest folders get a fence, which keeps the configuration below its size limit."""


@frozen
class Fences:
    """The backup numbers to give up, and the ends of the inherited archives."""

    numbers: tuple[int, ...]
    archives: tuple[ArchiveFence, ...]


async def plan_fences(job: RunningJob, repository: Repository) -> Fences | None:
    """Returns the fences that are due, if any. Call it before marking the needed files, which then cover them."""
    config = repository.config
    if not config.takeover_number:
        return None
    chain, archives = await read_chain(repository, stubs=False), []
    newest = {(backup.cluster, backup.policy): backup for backup in chain.manifests}
    folders = {
        shard_folder(backup.policy, backup.hold, start.shard): backup
        for backup in chain.manifests
        for start in backup.positions
    }
    for folder, backup in sorted(folders.items(), key=lambda entry: entry[1].number):
        if backup.cluster != config.owner:
            last = folder
            async for segment in list_archive_entries(repository, folder):
                last = segment.path
                await job.report()
            if last != folder or backup is newest[backup.cluster, backup.policy]:
                archives.append(ArchiveFence(cluster=backup.cluster, last=last))
    own = max((backup.number for backup in chain.manifests if backup.cluster == config.owner), default=0)
    numbers = () if own >= config.takeover_number else (chain.newest + 1,)
    return Fences(numbers=numbers, archives=tuple(archives[-FENCES_MAX:]))


async def write_fences(dr: DrContext, job: RunningJob, repository: Repository, fences: Fences) -> None:
    """Writes the fences. The job must hold the exclusive lock. The call is idempotent.

    A stub is first recorded as owed, so that no backup of this cluster takes its number while it may still arrive.
    """
    name = job.arguments["repo"]
    await repository.check_owner(dr.cluster)
    for number in fences.numbers:
        owed = (await repo_lock.read_claims(dr, name)).owed
        what = owed or Withdrawal(remove=(), end=())
        await repo_lock.defer_withdrawal(dr, name, job, replace(what, remove=(*what.remove, number)))
        await stub_lost_manifest(repository, number)
        await repo_lock.defer_withdrawal(dr, name, job, owed)
    await repository.fence_archives(dr.cluster, fences.archives)
