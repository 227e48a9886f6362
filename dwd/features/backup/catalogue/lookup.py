"""Opens backup repositories by name, and detects whether one has lost its newest backups or archived changes."""

import asyncio
import re
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager, suppress
from functools import partial
from pathlib import Path

from dwd.base.errors import Conflict, DwError, InvalidArgument, NotFound, StorageFailed
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.units import format_instant
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import Repo, policies, repos, runs
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.archive import archive_ends, is_archive_pruned
from dwd.features.backup.repository.chain import read_end_markers
from dwd.features.backup.repository.core.values import Manifest, parse_path_number
from dwd.features.backup.repository.earlier_state import EarlierStates, offer_earlier_state
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import Repository, open_repository, read_config
from dwd.features.backup.repository.salvage.files import open_despite_damage
from dwd.features.backup.repository.targets.as_of import AS_OF, make_read_only_error, make_s3_target, split_as_of
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.repository.targets.port import Target
from dwd.meta.records import Kept
from dwd.runtime.concurrency import map_concurrent

OPEN_SECONDS = 15.0
_LOCATION = re.compile(r"/.{1,1000}|(?P<remote>[^:/]+):(?P<bucket>[A-Za-z0-9._-]{1,255})(?P<prefix>/.{0,700})?")


async def require_repo(dr: DrContext, name: str, *, writable: bool = False) -> Kept[Repo]:
    """Returns the record of a repository. Raises NotFound, or Conflict if it is read-only and `writable` is set."""
    record = await repos(dr).find(name)
    if record is None:
        hint = "run `dwctl backup repo list`"
        raise NotFound("backup.no_such_repo", f"repository {name[:64]!r} not found", hint=hint)
    if writable and record.value.read_only:
        if AS_OF in record.value.location:
            raise make_read_only_error()
        hint = "attach it again with --take-over"
        raise Conflict("backup.read_only", f"repository {name} is attached read-only", hint=hint)
    return record


async def open_named_repo(dr: DrContext, name: str, *, writable: bool = False) -> Repository:
    """Opens a repository with the key in its record. Raises as `require_repo`, `open_repository` and `check_owner`."""
    record = await require_repo(dr, name, writable=writable)
    target = await open_target_at(dr, record.value.location, record.value.remote_class)
    repository = await open_repository(target, repos(dr).decrypt_secret(record), scratch=dr.scratch)
    if writable:
        await repository.check_owner(dr.cluster)
    return repository


async def open_for_salvage(dr: DrContext, name: str) -> Repository:
    """Works like `open_named_repo`, only for reading, and does without a damaged configuration."""
    record = await require_repo(dr, name)
    target = await open_target_at(dr, record.value.location)
    return await open_despite_damage(target, repos(dr).decrypt_secret(record), scratch=dr.scratch)


async def open_other_repos(dr: DrContext, name: str, as_of_unix_ms: int) -> list[Repository]:
    """Opens the repositories besides `name` that were registered by a time. It omits those that are unavailable."""

    async def try_open(other: str) -> Repository | None:
        with suppress(DwError, TimeoutError):
            async with asyncio.timeout(OPEN_SECONDS):
                return await open_for_salvage(dr, other)
        return None

    names = [r.name async for r in repos(dr).each() if r.name != name and r.value.added_unix_ms <= as_of_unix_ms]
    return [repository for repository in await map_concurrent(names, try_open) if repository]


async def advise_on_repo(dr: DrContext, name: str, file: str = "") -> str:
    """Returns how to attach an earlier state of the repository, or "" if none is better than the present state."""
    with suppress(DwError):
        record = await require_repo(dr, name)
        return await EarlierStates(
            location=record.value.location,
            target=await open_target_at(dr, record.value.location),
            key=repos(dr).decrypt_secret(record),
            scratch=dr.scratch,
            clock=dr.clock,
            command="run `dwctl backup repo attach NAME {} --identity FILE`, and use that repository",
        ).advise(file)
    return ""


def offer_earlier_repo(dr: DrContext, name: str) -> AbstractAsyncContextManager[None]:
    """Adds the result of `advise_on_repo` to an error that is raised because the repository is unreadable."""
    return offer_earlier_state(partial(advise_on_repo, dr, name))


def parse_location(location: str) -> tuple[str, str, str]:
    """Splits a repository location into the name of a remote S3 server, a bucket and a prefix.

    All three are empty if the location is a directory. Raises InvalidArgument.
    """
    match = _LOCATION.fullmatch(split_as_of(location)[0])
    if match is None or not location.isprintable():
        hint = "specify an absolute path, or REMOTE:bucket/prefix with a remote from `dwctl remote list`"
        raise InvalidArgument("repository.bad_location", "invalid repository location", hint=hint)
    return match["remote"] or "", match["bucket"] or "", match["prefix"] or ""


async def check_remote_class(dr: DrContext, location: str, remote_class: str) -> None:
    """Raises InvalidArgument or the server's error unless a repository there can use this storage class."""
    remote, bucket, prefix = parse_location(location)
    if not remote:
        raise InvalidArgument("remote.storage_class", "a directory has no storage classes", hint="omit the class")
    folder = f"{prefix.strip('/')}/partial/".lstrip("/")
    await (await dr.remotes.bucket(remote, bucket)).check_storage_class(remote_class, folder)


async def open_target_at(dr: DrContext, location: str, remote_class: str = "") -> Target:
    """Opens the storage at a location, which is an absolute path or `<remote S3 server>:<bucket>/<prefix>`.

    The latter may end with `@as-of=TIME`. Raises InvalidArgument or NotFound.
    """
    remote, bucket, prefix = parse_location(location)
    if remote:
        return make_s3_target(await dr.remotes.bucket(remote, bucket), prefix, split_as_of(location)[1], remote_class)
    return DirectoryTarget(Path(location))


async def is_repo_unmounted(dr: DrContext, arguments: Mapping[str, str]) -> bool:
    """Returns whether a backup job needs a repository in a directory that this node has not mounted. Raises DwError."""
    name = arguments.get("repo", "")
    if not name and "policy" in arguments and (policy := await policies(dr).find(arguments["policy"])):
        name = policy.value.repo
    if not name or not (location := (await require_repo(dr, name)).value.location).startswith("/"):
        return False
    try:
        await read_config(DirectoryTarget(Path(location)))
    except NotFound, StorageFailed:
        return True
    return False


async def read_written_stamps(dr: DrContext, repo: str, reader: Reader) -> dict[Manifest, Stamp]:
    """Returns each policy's last backup, with the stamp up to which the policy is known to have saved changes."""
    repository, written = reader.repository, dict[Manifest, Stamp]()
    marked, shipped = await read_end_markers(repository), await repo_lock.read_archive_stamps(dr, repo)
    cuts = {record.value.policy: record.value.cut async for record in runs(dr, repo).each()}
    for policy, last in {manifest.policy: manifest for manifest in await reader.manifests()}.items():
        ends = filter(None, (marked.get(policy), *archive_ends(shipped, policy)))
        first_hold = last.hold + await _is_pruned_for_good(repository, last)
        written[last] = Stamp(max([cuts.get(policy, 0), *(end.stamp for end in ends if end.hold >= first_hold)]))
    return written


async def _is_pruned_for_good(repository: Repository, last: Manifest) -> bool:
    """Returns whether the changes after a policy's last backup were given up, so that their absence is no loss.

    A prune keeps the archive of the newest backup. So a later backup existed, which is lost unless it left a stub.
    """
    if not await is_archive_pruned(repository, last):
        return False
    return any([parse_path_number(file.path) > last.number async for file in repository.target.files("stubs/")])


async def find_truncation_warnings(dr: DrContext, repo: str, reader: Reader) -> list[str]:
    """Returns a warning for each policy whose newest backups or archive segments are missing."""
    repository, warnings = reader.repository, list[str]()
    for last, written in (await read_written_stamps(dr, repo, reader)).items():
        if written > last.cut and (reached := (await reader.find_end(last, written))[0]) < written:
            since, until = (format_instant(stamp_ms(stamp)) for stamp in (reached, written))
            warnings.append(
                f"repository {repo} HAS LOST the data that policy {last.policy} saved from {since} to {until}: "
                "recover its files from a copy, then restore again"
            )
    if repository.config.lock_days and await advise_on_repo(dr, repo):  # plans are compared, so it names no time
        warnings.append(f"repository {repo} has hidden backups or changes: see `dwctl backup list {repo}`")
    return warnings
