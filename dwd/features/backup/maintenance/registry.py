"""Adds backup repositories to the cluster, and removes them."""

import asyncio
import secrets
from collections.abc import Awaitable, Callable
from pathlib import Path

from dwd.base.errors import AlreadyExists, Busy, Conflict, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, job_name
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import (
    Repo,
    check_name,
    gaps,
    policies,
    repos,
    runs,
    target_locks,
    verification_records,
)
from dwd.features.backup.catalogue.lookup import open_target_at, require_repo
from dwd.features.backup.context import DrContext
from dwd.features.backup.maintenance.status import DEFAULT_SCHEDULES, PRUNE, WORKS, schedule_maintenance, schedule_name
from dwd.features.backup.repository.archive import find_archive_end
from dwd.features.backup.repository.chain import read_end_markers
from dwd.features.backup.repository.core.segments import archive_folder_path
from dwd.features.backup.repository.core.values import Manifest
from dwd.features.backup.repository.earlier_state import EarlierStates, offer_earlier_state
from dwd.features.backup.repository.identities import Identity, wrap
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import Repository, create_repository, open_repository
from dwd.features.backup.repository.targets.as_of import AsOfTarget, make_read_only_error
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.schedules import schedules
from dwd.meta.core.control.records.commands import ABSENT
from dwd.runtime.unit_sandbox import require_writable_in_unit

REPOS_MAX = 64
_WRITE_PROBES = "partial/"
Probe = Callable[[str, str], Awaitable[None]]
"""A callback that makes every other node run `check_directory` with a location and a file."""


@frozen
class RepoSpec:
    """Describes a repository to create, or an existing one to attach.

    `identity` is a private key that opens the existing repository. It is None for a new one.
    """

    name: str
    location: str
    by: str
    recipients: tuple[str, ...] = ()
    escrows: tuple[str, ...] = ()
    lock_days: int = 0
    identity: Identity | None = None
    take_over: bool = False
    remote_class: str = ""


async def add_repo(dr: DrContext, spec: RepoSpec, probe: Probe | None = None) -> Repository:
    """Creates a repository or attaches an existing one. An attached repository may be attached again to take it over.

    Raises InvalidArgument, AlreadyExists, Busy, and what opening or creating a repository raises.
    """
    check_name(spec.name, "repository")
    known = {record.name: record async for record in repos(dr).each()}
    old = known.pop(spec.name, None)
    taken = AlreadyExists("backup.repo_exists", f"repository {spec.name} already exists", hint="choose another name")
    if old is not None and not (spec.identity and spec.take_over):
        raise taken
    if len(known) >= REPOS_MAX:
        raise Busy(
            "backup.repos", f"a cluster can have at most {REPOS_MAX} repositories", hint="remove a repository first"
        )
    repository = await _open_or_create(dr, spec, probe)
    if old is not None and (old.value.location, repos(dr).decrypt_secret(old)) != (
        spec.location,
        repository.key.secret,
    ):
        raise taken
    read_only = spec.identity is not None and not spec.take_over
    for existing in known.values():  # a prune under one name would not wait for a run under the other
        copy = Path(existing.value.location) != Path(spec.location) and (read_only or existing.value.read_only)
        if repos(dr).decrypt_secret(existing) == repository.key.secret and not copy:
            raise AlreadyExists(
                "backup.repo_exists",
                f"this repository is already registered as {existing.name}",
                hint="use that name, or remove it first",
            )
    if spec.take_over:
        await repository.take_over(dr.cluster)
    repo = Repo(
        location=spec.location,
        read_only=read_only,
        added_unix_ms=dr.clock.unix_ms(),
        added_by=spec.by,
        remote_class=spec.remote_class,
    )
    await repos(dr).put(spec.name, repo, expected=old.revision if old else ABSENT, secret=repository.key.secret)
    for work, cron in DEFAULT_SCHEDULES.items():
        withheld = work == PRUNE and spec.take_over  # after a disaster, people decide when the old backups may go
        if not (read_only or withheld) and await schedules(dr).find(schedule_name(spec.name, work)) is None:
            await schedule_maintenance(dr, spec.name, work, cron, by=spec.by)
    if spec.take_over:
        await record_archive_ends(dr, spec.name, repository)
    return repository


async def record_archive_ends(dr: DrContext, name: str, repository: Repository) -> list[tuple[Manifest, Stamp]]:
    """Records and returns how far the archived changes reach after the last backup of each cluster and policy.

    Each policy has an end marker, a file that says how far its archive should reach. If the marker is ahead of the
    archive, changes were lost, and the marker's timestamp is recorded instead. That preserves the evidence, because
    this cluster is about to replace the marker with its own.

    Raises Busy during a prune.
    """
    ends, marked = [], await read_end_markers(repository)
    async with repo_lock.repo_lease(dr, name, f"take-over@{dr.node}") as lease:
        for last in {
            (manifest.cluster, manifest.policy): manifest for manifest in await Reader(repository).manifests()
        }.values():
            end, _ = await find_archive_end(repository, last)
            if end > last.cut:
                lease.shipped[archive_folder_path(last.policy, last.hold)] = end
                ends.append((last, end))
            if (marker := marked.get(last.policy)) and marker.hold == last.hold and marker.stamp > end:
                lease.shipped[archive_folder_path(last.policy, last.hold)] = marker.stamp
    return ends


async def remove_repo(dr: DrContext, name: str) -> None:
    """Removes the cluster's records of a repository, but not its files. Raises NotFound, or Conflict if in use."""
    await require_repo(dr, name)
    claims = await repo_lock.read_claims(dr, name)
    users = [f"policy {record.name}" async for record in policies(dr).each() if record.value.repo == name]
    users += [f"job {job_name(job)}" for job in (*claims.jobs, claims.closed_by) if job]
    if users:
        raise Conflict(
            "backup.repo_in_use",
            f"repository {name} is in use by {users[0]}",
            hint="remove the policy or stop the job first",
        )
    for work in WORKS:
        await schedules(dr).remove(schedule_name(name, work))
    for records in (
        runs(dr, name),
        gaps(dr, name),
        verification_records(dr, name),
        target_locks(dr, name),
        repo_lock.evicted_archive_ends(dr, name),
    ):
        async for record in records.each():
            await records.remove(record.name)
    await repo_lock.repo_locks(dr).remove(name)
    await repos(dr).remove(name)


async def check_remote_unused(dr: DrContext, remote: str) -> None:
    """Raises Conflict meta.remote_in_use if a repository is stored on the named remote S3 server."""
    async for record in repos(dr).each():
        if record.value.location.startswith(f"{remote}:"):
            hint = f"run `dwctl backup repo remove {record.name}` first"
            raise Conflict("meta.remote_in_use", f"repository {record.name} is stored on remote {remote}", hint=hint)


async def check_directory(dr: DrContext, location: str, file: str = "") -> None:
    """Checks that this node can use a directory as a repository.

    Raises InvalidArgument if the directory overlaps the node's own directories, or if this node cannot see `file` in
    it. If `file` was written as a probe, the node's unit must also let it write there.
    """
    place, *own = await asyncio.to_thread(lambda: [path.resolve() for path in (Path(location), *dr.own_directories)])
    for directory in own:
        if place.is_relative_to(directory) or directory.is_relative_to(place):
            message = f"{location} overlaps the node's own directory {directory}"
            raise InvalidArgument(
                "backup.own_directory", message, hint="choose a location that survives the loss of the node"
            )
    if file.startswith(_WRITE_PROBES):
        await asyncio.to_thread(require_writable_in_unit, place, is_share=True)
    if file and not await DirectoryTarget(place).exists(file):
        hint = "mount the same share at this path on every node, or use a remote"
        raise InvalidArgument("backup.not_shared", f"{location} is not the same directory on all nodes", hint=hint)


async def _open_or_create(dr: DrContext, spec: RepoSpec, probe: Probe | None) -> Repository:
    if bool(spec.identity) == bool(spec.recipients):
        raise InvalidArgument(
            "backup.arguments", "specify either recipients for a new repository or an identity for an existing one"
        )
    for recipient in (*spec.recipients, *spec.escrows):
        wrap(recipient, b"")
    target = await open_target_at(dr, spec.location)
    if isinstance(target, AsOfTarget) and (spec.take_over or not spec.identity):
        raise make_read_only_error()
    existing = None
    if key := spec.identity:
        earlier = EarlierStates(location=spec.location, target=target, key=key, scratch=dr.scratch, clock=dr.clock)
        async with offer_earlier_state(earlier.advise):
            existing = await open_repository(target, key, scratch=dr.scratch)
    if isinstance(target, DirectoryTarget):
        await check_directory(dr, spec.location)
        if probe and existing and not spec.take_over:
            await probe(spec.location, existing.config.path)
        elif probe:
            await probe(spec.location, "")  # nothing may be written into another node's directories either
            await asyncio.to_thread(lambda: require_writable_in_unit(Path(spec.location).resolve(), is_share=True))
            await target.put(token := f"{_WRITE_PROBES}{secrets.token_hex(16)}", [b"probe"])
            try:
                await probe(spec.location, token)
            finally:
                await target.delete(token)
    return existing or await create_repository(
        target,
        cluster=dr.cluster,
        recipients=spec.recipients,
        escrow=spec.escrows,
        lock_days=spec.lock_days,
        scratch=dr.scratch,
    )
