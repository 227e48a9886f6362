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
from dwd.features.backup.repository.core.segments import Segment, shard_folder
from dwd.features.backup.repository.core.values import ArchiveFence
from dwd.features.backup.repository.inventory import list_archive_entries
from dwd.features.backup.repository.repository import Repository
from dwd.meta.jobs.kinds import RunningJob

FENCES_MAX = 128
"""Keeps the configuration below its size limit. In older folders, readers check the packs of each segment instead."""


@frozen
class Fences:
    """The backup numbers to give up, and the ends of the inherited archives."""

    numbers: tuple[int, ...]
    archives: tuple[ArchiveFence, ...]
    unfenced: tuple[tuple[str, int], ...]


async def plan_fences(job: RunningJob, repository: Repository) -> Fences | None:
    """Returns the fences that are due, if any. Call it before marking the needed files, which then cover them."""
    config, chain = repository.config, await read_chain(repository, stubs=False)
    newest = {(backup.cluster, backup.policy): backup for backup in chain.manifests}
    folders = {
        shard_folder(backup.policy, backup.hold, start.shard): (backup, start.position)
        for backup in chain.manifests
        for start in backup.positions
    }
    archives, unfenced = list[ArchiveFence](), dict(config.unfenced)
    for folder, (backup, position) in sorted(folders.items(), key=lambda entry: -entry[1][0].number):
        fences = [fence for fence in config.fences if fence.folder == folder]
        if not fences and (
            backup.cluster == config.owner or backup.number <= dict(config.unfenced).get(backup.cluster, 0)
        ):
            continue
        if backup.cluster != config.owner and all(fence.reopened for fence in fences):
            end = await _find_end(job, repository, ArchiveFence(cluster=backup.cluster, last=folder, position=position))
            if end.last != folder or backup is newest[backup.cluster, backup.policy]:
                fences.append(end)
        if fences and len(archives) + len(fences) <= FENCES_MAX:
            archives += fences
        else:
            unfenced[backup.cluster] = max(backup.number, unfenced.get(backup.cluster, 0))
    own = max((backup.number for backup in chain.manifests if backup.cluster == config.owner), default=0)
    # A takeover by release 1.3 sets no number, and shows only in the newest manifest.
    is_inherited = any(own < backup.number == chain.newest for backup in chain.manifests)
    numbers = (chain.newest + 1,) if is_inherited or own < config.takeover_number else ()
    if numbers or config.takeover_number or (tuple(archives), unfenced) != (config.fences, dict(config.unfenced)):
        return Fences(numbers=numbers, archives=tuple(archives), unfenced=tuple(unfenced.items()))
    return None


async def _find_end(job: RunningJob, repository: Repository, fence: ArchiveFence) -> ArchiveFence:
    """Moves a fence to the last segment of its folder."""
    async for entry in list_archive_entries(repository, fence.folder):
        if isinstance(entry, Segment):
            fence = replace(fence, last=entry.path, position=max(fence.position, entry.last))
        await job.report()
    return fence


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
    await repository.fence_archives(dr.cluster, fences.archives, fences.unfenced)
