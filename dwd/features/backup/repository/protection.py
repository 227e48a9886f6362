"""Checks that the files of a new backup in format 2 are intact, and applies object lock to them.

Both are done for all files only where that is cheap, or for a full backup. An incremental backup of a large tree relies
on the marks that verifications leave, and on locks that last somewhat longer than its predecessor needed.
"""

from __future__ import annotations

import hashlib

from dwd.base.units import DAY_MS
from dwd.features.backup.repository.core.damage import add_affected_objects, make_damaged_error, make_missing_error
from dwd.features.backup.repository.core.nodes import BODIES, Root
from dwd.features.backup.repository.repository import CONDEMNED, Repository
from dwd.features.backup.repository.tree_files import BATCH, TreeFiles
from dwd.features.backup.repository.tree_reader import load_node
from dwd.runtime.concurrency import for_each_concurrent

LOCK_MARGIN = 4
"""The files of a large tree are locked for longer, by this fraction of the repository's lock period."""
CALLS_AT_ONCE = 16


async def check_files(repository: Repository, root: Root) -> str:
    """Raises Corrupt if a file of a draft is marked as damaged, or is found to be missing.

    Returns a digest of the marks. Writers avoid marked files, so the next backup need not check the same marks again.
    """
    target, is_listed = repository.target, root.is_full_backup or root.is_small
    marks = await _digest_marks(repository)
    if not is_listed and marks in {"", root.checked_marks}:
        return marks
    files = TreeFiles(repository)
    await files.add_top(root)
    await files.expand()
    if is_listed:
        await _check_present(repository, files)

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
    async for mark in target.files(CONDEMNED):
        marked.append(mark.path.removeprefix(CONDEMNED))
        if len(marked) == BATCH:
            await check_marked(marked)
            marked = []
    await check_marked(marked)
    return "" if has_marked_file else marks


async def _digest_marks(repository: Repository) -> str:
    """Returns a digest of the marks' paths, or "" if there is none."""
    digest, count = hashlib.sha256(), 0
    async for mark in repository.target.files(CONDEMNED):
        digest.update(mark.path.encode(errors="replace") + b"\0")
        count += 1
    return digest.hexdigest() if count else ""


async def lock_files(repository: Repository, root: Root, until_unix_ms: int) -> int:
    """Locks the files below a draft root at least until the given time. Returns the time until which all are locked."""
    files = TreeFiles(repository)
    if root.origin and root.locked_until_unix_ms >= until_unix_ms:
        until_unix_ms = root.locked_until_unix_ms
        await files.add_top(await load_node(repository, Root, root.origin), 0)
        await files.expand(packs=False)
    elif not root.is_small:
        until_unix_ms += repository.config.lock_days * DAY_MS // LOCK_MARGIN
    await files.add_top(root, 1)
    await files.expand()
    async for batch in files.iter_batches():
        added = [file.path for file in batch if file.first]
        await for_each_concurrent(added, lambda p: repository.target.retain(p, until_unix_ms), at_once=CALLS_AT_ONCE)
    return until_unix_ms


async def _check_present(repository: Repository, files: TreeFiles) -> None:
    """Marks every missing file, so that the next attempt reuses none of them, and raises the error for one."""
    missing = ""

    async def check(path: str) -> None:
        nonlocal missing
        if not await repository.target.exists(path):
            await repository.mark_unusable(path)  # other nodes may have cached that it exists
            missing = missing or path

    for folder in ("pages/", "packs/"):
        await files.list_sizes(folder)
    async for batch in files.iter_batches():
        unseen = [file.path for file in batch if file.size is None and not file.path.startswith("trees/")]
        await for_each_concurrent(unseen, check, at_once=CALLS_AT_ONCE)
    if missing:
        raise add_affected_objects(make_missing_error(missing), await files.describe_objects(missing))
