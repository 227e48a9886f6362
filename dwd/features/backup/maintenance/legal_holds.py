"""Manages legal holds on backups.

Each hold is an encrypted file in the repository, `holds/<backup number>`, which contains the reason as text. A hold
therefore stays in force when another cluster takes over the repository. If the repository's storage (the target)
supports S3 object lock, a job also applies the hold there.

On S3, the deletion for a release may arrive after the hold was placed again. Each hold there has a copy,
`holds/<backup number>.<random token>`, which no earlier deletion can name. Prunes and verifications restore the file
from it.
"""

import secrets
from contextlib import suppress

from dwd.base.errors import Corrupt, NotFound, PermissionDenied
from dwd.base.ids import JobId
from dwd.base.remarks import sanitize_remark
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import target_locks
from dwd.features.backup.catalogue.lookup import open_named_repo
from dwd.features.backup.catalogue.withdrawal import finish_pending_prune
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.core.values import HOLD_COPY, Manifest, numbered_path, parse_path_number
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.targets.port import OverwritingTarget

LOCK_KIND = "backup.lock"


async def restore_legal_holds(repository: Repository) -> bool:
    """Writes the missing files of holds that were not released. Returns whether there were any."""
    target, restored = repository.target, False
    for path, copies in (await _list_copies(repository)).items():
        if not await target.exists(path) and (reason := await _read_reason(repository, copies[0])):
            await repository.store(path, reason.encode())
            restored = True
    return restored


async def _list_copies(repository: Repository) -> dict[str, list[str]]:
    """Maps the paths of holds to those of their copies."""
    copies: dict[str, list[str]] = {}
    async for file in repository.target.files("holds/"):
        if match := HOLD_COPY.fullmatch(file.path):
            copies.setdefault(match[1], []).append(file.path)
    return copies


async def _write_copy(repository: Repository, path: str, reason: str = "") -> bool:
    """Copies a hold on S3, and returns whether it did. `reason` applies if the hold's file is missing."""
    if isinstance(repository.target, OverwritingTarget) and (reason := await _read_reason(repository, path) or reason):
        await repository.store(f"{path}.{secrets.token_hex(16)}", reason.encode())
        return True
    return False


async def _delete_all(repository: Repository, paths: list[str]) -> None:
    for path in paths:
        await repository.target.delete(path)


async def read_legal_hold(repository: Repository, manifest: Manifest) -> str:
    """Returns the reason for a backup's legal hold, or "" if it has none.

    The hold's file is looked up by its path, because listings may be incomplete.
    """
    return await _read_reason(repository, numbered_path("holds", manifest.number))


async def _read_reason(repository: Repository, path: str) -> str:
    try:
        return (await repository.load(path)).decode() if await repository.target.exists(path) else ""
    except Corrupt:
        return "the reason cannot be read"


async def set_legal_hold(dr: DrContext, repo: str, backup: str, reason: str | None) -> JobId | None:
    """Places a legal hold on a backup, or releases it if `reason` is None. An existing hold keeps its reason.

    Returns the job that applies the change to the target, if the target has object lock. Raises NotFound,
    InvalidArgument, and Busy during a prune.
    """
    if reason is not None:
        reason = sanitize_remark(reason, "backup.reason", required=True)
    repository = await open_named_repo(dr, repo, writable=True)
    async with repo_lock.repo_lease(dr, repo, f"hold {secrets.token_hex(8)}"):
        await restore_legal_holds(repository)
        copies = await _list_copies(repository)
        if reason is None:  # its manifest may be lost
            numbers = [held for held in await list_backup_numbers(repository, "holds/") if backup == f"b{held}"]
            if not numbers:
                raise NotFound("backup.not_held", f"{backup[:40]!r} has no legal hold", hint="see `dwctl backup list`")
            path = numbered_path("holds", number := numbers[0])
            await _delete_all(repository, [*copies.get(path, []), path])
        else:
            await finish_pending_prune(dr, repo, repository)
            manifest = await Reader(repository).manifest(backup)
            path = numbered_path("holds", number := manifest.number)
            await repository.store(path, reason.encode())
            if await _write_copy(repository, path, reason):  # a failed release may still delete the earlier copies
                with suppress(PermissionDenied):
                    await _delete_all(repository, copies.get(path, []))
    return (
        await _start_lock_job(dr, repo, number, held=reason is not None) if await has_object_lock(repository) else None
    )


async def sync_legal_holds(dr: DrContext, repo: str, repository: Repository) -> None:
    """Starts a `backup.lock` job for each legal hold or release that is not yet fully applied to the target."""
    await restore_legal_holds(repository)
    held, locked = await list_backup_numbers(repository, "holds/"), await list_backup_numbers(repository, "locks/")
    for path in sorted({numbered_path("holds", number) for number in held} - set(await _list_copies(repository))):
        await _write_copy(repository, path)  # release 1.3 and earlier wrote no copy
    confirmed = {int(record.name) async for record in target_locks(dr, repo).each()}
    for number in sorted((held | locked) - (held & locked & confirmed)):
        if number in locked or await has_object_lock(repository):
            await _start_lock_job(dr, repo, number, held=number in held)


async def has_object_lock(repository: Repository) -> bool:
    """Returns whether the target supports object lock, or False if the credentials may not query that."""
    with suppress(PermissionDenied):
        return bool(repository.config.lock_days) or await repository.target.can_retain()
    return False


async def list_backup_numbers(repository: Repository, folder: str) -> set[int]:
    """Returns the numbers of the backups that have a file in this folder."""
    return {parse_path_number(file.path) async for file in repository.target.files(folder)} - {0}


async def _start_lock_job(dr: DrContext, repo: str, number: int, *, held: bool) -> JobId:
    arguments = {"repo": repo, "backup": f"b{number}", "after": "hold" if held else "release"}
    job, _ = await dr.jobs.start(LOCK_KIND, arguments, asked_by="legal hold", deadline=dr.deadline())
    return job
