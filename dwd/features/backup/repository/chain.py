"""Reads and writes the chain of manifests, one for each backup in a repository.

Manifests are numbered consecutively, and each contains the digest of its predecessor. A pruned manifest is replaced by
a small placeholder, called a stub.

Invariant: every number up to the newest has a manifest or a stub. If it has both, the backup counts as pruned.
Hazard: if the newest manifests are lost, the remaining chain is still valid. Only a record outside the repository, such
as the cluster's list of its backups, reveals that loss.

This module also keeps end markers. They say how far each policy's archive of changes was written, so that a truncated
archive can be detected without the cluster. HOLD is the archive's number, and STAMP the timestamp that it reached.

    reached/POLICY/HOLD-STAMP   an empty encrypted file; only a policy's highest marker is used

Invariant: an end marker is written after the archive segments that it covers. Readers must read the marker before they
list the segments. Otherwise a concurrent writer could make segments seem to be missing.
"""

import hashlib
import re
import secrets
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise

from dwd.base.errors import (
    Busy,
    Corrupt,
    DwError,
    NoSpace,
    PermissionDenied,
    SafetyRefused,
    StorageFailed,
    VersionRefused,
)
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.features.backup.repository.core.damage import make_damaged_error, make_unlisted_error
from dwd.features.backup.repository.core.keys import SALT_BYTES, verify_signed_file
from dwd.features.backup.repository.core.segments import Segment, archive_folder_path, parse_archive_path
from dwd.features.backup.repository.core.values import ArchiveEnd, Manifest, Stub, numbered_path, parse_path_number
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.targets.port import STALE_LOCK
from dwd.features.backup.repository.targets.s3 import S3Target

TRIES_MAX = 32
HOLE_NUMBERS_MAX = 1000
"""The maximum number of missing manifests to report for one gap in the numbering."""
LINK_BYTES_MAX = 1 << 20
REACHED = "reached/"
_MARKER = re.compile(REACHED + r"([^/]+)/([0-9a-f]{16})-([0-9a-f]{16})")
Announce = Callable[[str, tuple[str, ...]], Awaitable[None]]
"""A callback that protects the files of a segment or manifest from pruning, called before that is written.

It receives the path of the segment or manifest, and the paths of the files to keep.
"""


@frozen
class Chain:
    """The intact manifests, oldest first, and errors for the others. `newest` is the highest number in use."""

    manifests: tuple[Manifest, ...]
    damage: tuple[DwError, ...]
    newest: int


async def read_chain(repository: Repository, *, stubs: bool = True, newest: int = 0) -> Chain:
    """Reads the manifests and checks their signatures and links. `newest` is a number known to have been written.

    If `stubs` is false, only the stubs after the newest manifest are read.
    """
    paths, damage = await _find_paths(repository, newest)
    live = max((number for number, path in paths.items() if path.startswith("manifests/")), default=0)
    manifests, before = [], (0, "")
    for number, path in sorted(paths.items()):
        if not stubs and number < live and path.startswith("stubs/"):
            continue
        try:
            link, digest = await read_manifest_or_stub(repository, path)
        except (Corrupt, VersionRefused) as error:
            damage.append(error)
            continue
        if before[0] == number - 1 and before[1] and link.previous not in {"", before[1]}:
            damage.append(make_damaged_error(paths[number - 1], f"does not match the predecessor recorded in {path}"))
        before = (number, digest)
        if isinstance(link, Manifest):
            manifests.append(link)
    return Chain(manifests=tuple(manifests), damage=tuple(damage), newest=max(paths, default=0))


async def read_manifest_or_stub(repository: Repository, path: str) -> tuple[Manifest | Stub, str]:
    """Reads a manifest or the stub that replaced it.

    Also returns the digest by which the next manifest refers to that manifest.
    """
    stored = await repository.target.get(path, 0, LINK_BYTES_MAX)
    plain = repository.key.unseal(path, verify_signed_file(repository.key.public, path, stored))
    if path.startswith("stubs/"):
        stub = from_json(Stub, plain)
        return stub, stub.digest
    return from_json(Manifest, plain), hashlib.sha256(stored).hexdigest()


async def append_manifest(
    repository: Repository, draft: Manifest, known: int = 0, announce: Announce | None = None
) -> Manifest:
    """Writes a manifest under the next free number, and returns it.

    If a manifest with the same policy, archive (`hold`) and timestamp (`cut`) exists, returns that manifest instead.
    """
    for _ in range(TRIES_MAX):
        paths, _damage = await _find_paths(repository, known)
        newest, previous = max(paths, default=0), ""
        for number, path in sorted(paths.items(), reverse=True):
            if number < newest and path.startswith("stubs/"):
                continue
            try:
                link, digest = await read_manifest_or_stub(repository, path)
            except Corrupt, VersionRefused:  # damage to an old backup must not prevent a new one
                continue
            previous = digest if number == newest else previous
            if isinstance(link, Manifest) and (link.policy, link.hold) == (draft.policy, draft.hold):
                if link.cut == draft.cut:
                    return link
                if link.cut < draft.cut:
                    break
        manifest = replace(draft, number=newest + 1, previous=previous)
        if announce:
            await announce(manifest.path, (manifest.tree, manifest.control))
        if await _put_or_skip(repository, manifest):
            return manifest
    raise Busy(
        "repository.contended", "cannot allocate a backup number because of concurrent backups", hint="try again"
    )


async def replace_with_stub(repository: Repository, number: int) -> None:
    """Replaces a manifest with its stub, but keeps the files that the manifest references. The call is idempotent."""
    path, stub = numbered_path("manifests", number), numbered_path("stubs", number)
    if not await repository.target.exists(stub):
        link, digest = await read_manifest_or_stub(repository, path)
        _ = await _put(repository, Stub(number=number, previous=link.previous, digest=digest))
    _ = await read_manifest_or_stub(repository, stub)
    await repository.target.delete(path)


async def delete_then_stub(repository: Repository, number: int) -> None:
    """Deletes a manifest first, to make room for its stub. Until a stub is written, the chain has a hole there."""
    path, stub = numbered_path("manifests", number), Stub(number=number, previous="", digest="")
    with suppress(Corrupt, VersionRefused):
        link, digest = await read_manifest_or_stub(repository, path)
        stub = Stub(number=number, previous=link.previous, digest=digest)
    await repository.target.delete(path)
    with suppress(NoSpace):
        _ = await _put(repository, stub)


async def stub_lost_manifest(repository: Repository, number: int) -> None:
    """Writes a stub without digests for a manifest that is lost or damaged."""
    _ = await _put(repository, Stub(number=number, previous="", digest=""))


async def _put_or_skip(repository: Repository, manifest: Manifest) -> bool:
    """Writes the manifest, or gives up its number if an abandoned write of unknown content has locked it."""
    try:
        return await _put(repository, manifest)
    except SafetyRefused as error:
        if error.code != STALE_LOCK:
            raise
    if not await repository.target.exists(manifest.path):  # if it arrives after all, it counts as pruned
        await stub_lost_manifest(repository, manifest.number)
    return False


async def _put(repository: Repository, link: Manifest | Stub) -> bool:
    sealed = repository.key.seal(link.path, to_json(link), secrets.token_bytes(SALT_BYTES))
    return await repository.target.put(link.path, [repository.key.sign(link.path, sealed)])


async def _find_paths(repository: Repository, newest: int) -> tuple[dict[int, str], list[DwError]]:
    """Maps each backup number to the path of its manifest or stub.

    Numbers that the listing omits, and numbers after its end, are probed directly. Also returns an error for each file
    that exists but is not listed.
    """
    paths, hidden = await _list_paths(repository), []
    numbers = sorted({0, *paths, max([newest, *paths]) + 1})
    for low, high in pairwise(numbers):
        for number in range(low + 1, min(high, low + 1 + HOLE_NUMBERS_MAX)):
            path = await _probe_manifest_or_stub(repository, number)
            paths[number] = path or numbered_path("manifests", number)
            hidden += [number] if path else []
    number = numbers[-1]
    while path := await _probe_manifest_or_stub(repository, number):
        paths[number] = path
        hidden.append(number)
        number += 1
    if not paths and isinstance(repository.target, S3Target):
        await repository.target.require_visible("manifests/")
    again = await _list_paths(repository) if hidden else {}  # they may just have been written
    return paths, [make_unlisted_error(paths[number]) for number in hidden if number not in again]


async def _list_paths(repository: Repository) -> dict[int, str]:
    paths = [file.path for folder in ("manifests/", "stubs/") async for file in repository.target.files(folder)]
    return {number: path for path in paths if (number := parse_path_number(path))}


async def _probe_manifest_or_stub(repository: Repository, number: int) -> str:
    for folder in ("stubs", "manifests"):
        if await repository.target.exists(path := numbered_path(folder, number)):
            return path
    return ""


async def write_end_marker(repository: Repository, policy: str, end: ArchiveEnd, former: ArchiveEnd | None) -> None:
    """Writes a marker that records where the archive ends, and deletes the previous marker, `former`.

    The previous marker stays if the repository's storage is full or refuses deletion.
    """
    with suppress(NoSpace, PermissionDenied, StorageFailed):  # a directory raises StorageFailed
        _ = await repository.store(_marker_path(policy, end), b"")
        if former and former.stamp < end.stamp:
            await repository.target.delete(_marker_path(policy, former))


async def read_end_markers(repository: Repository) -> dict[str, ArchiveEnd]:
    """Returns where each policy's archive ends, according to the policy's highest end marker.

    A policy is left out if that marker fails authentication, or if a writer replaces it during the call.
    """
    files, ends = repository.target.files(REACHED), dict[str, ArchiveEnd]()
    highest = {match[1]: match async for file in files if (match := _MARKER.fullmatch(file.path))}
    for policy, marker in highest.items():
        with suppress(Corrupt, VersionRefused):
            _ = await repository.load(marker[0])
            ends[policy] = _clip_to_fences(repository, policy, int(marker[2], 16), int(marker[3], 16))
    return ends


def _clip_to_fences(repository: Repository, policy: str, hold: int, stamp: int) -> ArchiveEnd:
    """Returns a marker's end without the segments that a former owner added too late."""
    for fence in repository.config.fences:
        if not fence.reopened and fence.last.startswith(archive_folder_path(policy, hold)):
            last = parse_archive_path(fence.last)
            stamp = min(stamp, last.watermark if isinstance(last, Segment) else 0)
    return ArchiveEnd(hold=hold, stamp=stamp)


async def sweep_markers(repository: Repository) -> None:
    """Deletes each policy's outdated end markers, which earlier writers left behind."""
    with suppress(PermissionDenied, StorageFailed):
        for policy, end in (await read_end_markers(repository)).items():
            async for file in repository.target.files(f"{REACHED}{policy}/"):
                if file.path < _marker_path(policy, end) and _MARKER.fullmatch(file.path):
                    await repository.target.delete(file.path)


def _marker_path(policy: str, end: ArchiveEnd) -> str:
    return f"{REACHED}{policy}/{end.hold:016x}-{end.stamp:016x}"
