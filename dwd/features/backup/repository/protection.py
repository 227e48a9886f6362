"""Checks that the files of a new backup in format 2 are intact, and applies object lock to them.

Both are done for all files only where that is cheap, or for a full backup. An incremental backup of a large tree relies
on a listing that shows no file to be gone or resized since its predecessor, and on locks that last longer than needed.
"""

import hashlib
from collections.abc import AsyncIterator
from dataclasses import replace

from dwd.base.errors import Corrupt
from dwd.base.units import DAY_MS
from dwd.features.backup.repository.core.damage import add_affected_objects, make_damaged_error, make_missing_error
from dwd.features.backup.repository.core.nodes import BODIES, RUN, Root
from dwd.features.backup.repository.repository import CONDEMNED, Repository
from dwd.features.backup.repository.sizes import SizeCheck
from dwd.features.backup.repository.tree_files import BATCH, TreeFiles
from dwd.features.backup.repository.tree_reader import load_node
from dwd.runtime.concurrency import for_each_concurrent

LOCK_MARGIN = 4
"""The files of a large tree are locked for longer, by this fraction of the repository's lock period."""
CALLS_AT_ONCE = 16
_LISTED_FOLDERS = ("pages/", "packs/")


async def check_files(repository: Repository, root: Root) -> Root:
    """Raises Corrupt if a file of a draft is missing, has the wrong size, or is marked as damaged.

    Returns the root with digests of the marks and of the listing. While those still match, the next backup checks only
    the files that it adds.
    """
    marks = await _digest_marks(repository)
    is_partial = bool(root.origin and root.listed_digest) and not root.is_small and marks in {"", root.checked_marks}
    files = await _collect_files(repository, root, only_added=is_partial)
    if root.is_small:
        checked = replace(root, listed_digest="", listed_unix_ms=0)
        for folder in _LISTED_FOLDERS:
            await files.list_sizes(folder)
    else:
        checked, is_unchanged = await _compare_listing(repository, root, files)
        if is_partial and not is_unchanged:
            return await check_files(repository, replace(root, listed_digest=""))
    await _check_present(repository, files)
    has_marked_file = not is_partial and await _check_marked_files(repository, files)
    return replace(checked, checked_marks="" if has_marked_file else marks)


async def _collect_files(repository: Repository, root: Root, *, only_added: bool) -> TreeFiles:
    """Returns a draft's files. With `only_added`, the runs of its origin are not read, and have 0 as `first`."""
    files = TreeFiles(repository)
    if only_added:
        await files.add_top(await load_node(repository, Root, root.origin), 0)
        await files.expand(packs=False)
    await files.add_top(root, 1)
    await files.expand()
    return files


async def _compare_listing(repository: Repository, root: Root, files: TreeFiles) -> tuple[Root, bool]:
    """Lists the runs and packs, and notes their sizes in `files`.

    Returns the root with the new listing's digest, and whether all files of its earlier listing are known to remain.
    A wrong clock on the target can only make that answer False.
    """
    earlier, current, newest_unix_ms, batch = hashlib.sha256(), hashlib.sha256(), 0, []
    for folder in _LISTED_FOLDERS:
        async for file in repository.target.files(folder):
            current.update(entry := f"{file.path}\0{file.size}\0".encode(errors="replace"))
            if file.modified_unix_ms <= root.listed_unix_ms:
                earlier.update(entry)
            newest_unix_ms = max(newest_unix_ms, file.modified_unix_ms)
            batch.append(file)
            if len(batch) == BATCH:
                await files.note_sizes(batch)
                batch = []
    await files.note_sizes(batch)
    listed = replace(root, listed_digest=current.hexdigest(), listed_unix_ms=newest_unix_ms)
    return listed, earlier.hexdigest() == root.listed_digest


async def _check_marked_files(repository: Repository, files: TreeFiles) -> bool:
    """Returns whether any of the files has a mark. Raises Corrupt if such a file must not be used."""
    has_marked_file = False

    async def check_marked(paths: list[str]) -> None:
        nonlocal has_marked_file
        for path in sorted(await files.intersect(paths)):
            has_marked_file = True  # it may be damaged again, under the same mark
            if path.startswith("packs/") and not path.endswith(BODIES):
                error = make_damaged_error(path, "was marked as damaged")
                raise add_affected_objects(error, await files.describe_objects(path))
            await repository.check(path)  # a full backup writes a damaged file anew under its name

    marked = []
    async for mark in repository.target.files(CONDEMNED):
        marked.append(mark.path.removeprefix(CONDEMNED))
        if len(marked) == BATCH:
            await check_marked(marked)
            marked = []
    await check_marked(marked)
    return has_marked_file


async def _digest_marks(repository: Repository) -> str:
    """Returns a digest of the marks' paths, or "" if there is none."""
    digest, count = hashlib.sha256(), 0
    async for mark in repository.target.files(CONDEMNED):
        digest.update(mark.path.encode(errors="replace") + b"\0")
        count += 1
    return digest.hexdigest() if count else ""


async def lock_files(repository: Repository, root: Root, until_unix_ms: int) -> int:
    """Locks the files below a draft root at least until the given time. Returns the time until which all are locked."""
    if is_origin_locked := bool(root.origin) and root.locked_until_unix_ms >= until_unix_ms:
        until_unix_ms = root.locked_until_unix_ms
    elif not root.is_small:
        until_unix_ms += repository.config.lock_days * DAY_MS // LOCK_MARGIN
    files = await _collect_files(repository, root, only_added=is_origin_locked)
    async for batch in files.iter_batches():
        added = [file.path for file in batch if file.first]
        await for_each_concurrent(added, lambda p: repository.target.retain(p, until_unix_ms), at_once=CALLS_AT_ONCE)
    return until_unix_ms


async def _check_present(repository: Repository, files: TreeFiles) -> None:
    """Marks every lost file, so that the next attempt reuses none of them, and raises the error for one."""
    first = None
    async for error in find_lost_files(repository, files):
        await repository.mark_unusable(str(error.fields["file"]))  # other nodes may have cached that it exists
        first = first or error
    if first:
        raise add_affected_objects(first, await files.describe_objects(str(first.fields["file"])))


async def find_lost_files(repository: Repository, files: TreeFiles) -> AsyncIterator[Corrupt]:
    """Yields an error for each file of one tree that is missing, or that a listing showed with the wrong size.

    Files whose user is 0 are skipped.
    """
    sizes, missing = SizeCheck(repository, files), list[str]()

    async def check(path: str) -> None:
        if not await repository.target.exists(path):
            missing.append(path)

    async for batch in files.iter_batches():
        own = [file for file in batch if file.first and not file.path.startswith("trees/")]
        await for_each_concurrent([file.path for file in own if file.size is None], check, at_once=CALLS_AT_ONCE)
        listed = {
            file.path: file.size
            for file in own
            if file.size is not None and (file.path.startswith("packs/") or file.path.endswith(RUN))
        }
        for error in (*map(make_missing_error, missing), *await sizes.find_damage(listed)):
            yield error
        missing.clear()
