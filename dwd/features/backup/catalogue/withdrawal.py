"""Writes the marker files with which a prune declares backups, archives and packs (data files) removed.

A prune normally writes the markers before it deletes anything. If the repository is full, the prune records the
unwritten markers in the repository lock, and deletes files first.

Invariant: every writer first calls `finish_pending_prune`, which writes those markers. A new backup therefore never
references a file that a prune may still delete.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress

from dwd.base.errors import Conflict, Corrupt, PermissionDenied, VersionRefused
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.repo_lock import Withdrawal
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.chain import read_manifest_or_stub, replace_with_stub, stub_lost_manifest
from dwd.features.backup.repository.core.values import numbered_path
from dwd.features.backup.repository.repository import Repository


async def write_removal_markers(
    repository: Repository, what: Withdrawal, tick: Callable[[], Awaitable[None]] | None = None
) -> None:
    """Writes the files that mark archives as ended (`ended/N`), backups as removed (stubs) and packs as unusable.

    The call is idempotent. `tick` is called between backups, and may raise to abort the work.
    """
    for number in what.end:
        if tick:
            await tick()
        await repository.store(numbered_path("ended", number), b"pruned")
    for number in what.remove:
        if tick:
            await tick()
        await _replace_by_stub(repository, number)
    for pack in what.packs:
        if await repository.target.exists(pack):
            await repository.mark_unusable(pack)


async def finish_pending_prune(dr: DrContext, repo: str, repository: Repository) -> None:
    """Writes the markers that an interrupted prune left unwritten.

    The caller must hold the repository lock. Raises whatever the repository's storage raises.
    """
    record = await repo_lock.repo_locks(dr).find(repo)
    if record is not None and (owed := record.value.owed) is not None:
        await repository.check_owner(dr.cluster)
        await write_removal_markers(repository, owed)
        with suppress(Conflict):  # another writer has just made the next generation
            await repository.start_generation(dr.cluster)
            await repo_lock.note_config(dr, repo, repository.config.generation)
        await repo_lock.clear_deferred_markers(dr, repo, record.value.generation)


async def _replace_by_stub(repository: Repository, number: int) -> None:
    stub = numbered_path("stubs", number)
    if not await repository.target.exists(stub):
        try:
            await read_manifest_or_stub(repository, numbered_path("manifests", number))
        except Corrupt, VersionRefused:
            await stub_lost_manifest(repository, number)
    try:
        await replace_with_stub(repository, number)
    except PermissionDenied:  # the target may keep the manifest: the stub is what counts
        if not await repository.target.exists(stub):
            raise
