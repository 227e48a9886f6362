"""Saves the progress of a draft as a log of runs.

A checkpoint writes the new rows and one short record, and reads nothing of the tree. It therefore costs what was added
since the last one. `Compactor.settle` later turns the log into a tree.
"""

from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from itertools import pairwise

from dwd.base.errors import InvalidArgument
from dwd.features.backup.repository.chain import read_chain
from dwd.features.backup.repository.core.nodes import LOG, ROOT, Log, LogEntry, Root, earliest
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.tree_reader import load_node, load_top
from dwd.features.backup.repository.tree_writer import TreeWriter

ENTRIES_MAX = 32
"""A record repeats the entries of its predecessor up to this number, which keeps the chain of records short."""
PARENTS_MAX = 4


async def open_log(repository: Repository, tree: str) -> Log:
    """Returns a log that equals a saved tree of any kind. An empty path starts a full backup."""
    if tree.endswith(LOG):
        return await load_node(repository, Log, tree)
    if not tree:
        manifests = (await read_chain(repository, stubs=False)).manifests
        newest = {backup.policy: backup for backup in manifests if backup.tree.endswith(ROOT)}.values()
        parents = [backup.tree for backup in sorted(newest, key=lambda backup: -backup.number)]
        return Log(is_full_backup=True, parents=tuple(parents[:PARENTS_MAX]))
    top = await load_top(repository, tree)
    parts = top.branches if isinstance(top, Root) else top.pages
    return Log(previous=(tree,), first=parts[0].first, last=parts[-1].last) if parts else Log(previous=(tree,))


def extend_log(log: Log, path: str, entries: Sequence[LogEntry], since_unix_ms: int) -> Log:
    """Returns the record that follows `log`, which is stored at `path`."""
    if len(log.entries) >= ENTRIES_MAX:
        log = replace(log, previous=(path,), entries=())
    return replace(
        log,
        entries=(*log.entries, *entries),
        first=min(filter(None, [log.first, *(entry.run.first for entry in entries)]), default=b""),
        last=max([log.last, *(entry.run.last for entry in entries)]),
        since_unix_ms=earliest([log.since_unix_ms, since_unix_ms]),
    )


async def join_logs(writer: TreeWriter, trees: Sequence[str]) -> str:
    """Works like `Writer.join`."""
    logs = [(await open_log(writer.repository, tree), tree) for tree in trees if tree]
    parts = sorted(((log, tree) for log, tree in logs if log.last), key=lambda part: part[0].first)
    if any(left.last >= right.first for (left, _), (right, _) in pairwise(parts)):
        raise InvalidArgument("repository.overlap", "cannot join trees whose key ranges overlap")
    joined = Log(
        previous=tuple(tree for _, tree in parts),
        first=parts[0][0].first if parts else b"",
        last=parts[-1][0].last if parts else b"",
        since_unix_ms=earliest(log.since_unix_ms for log, _ in parts),
        is_full_backup=len(parts) != 1 or parts[0][0].is_full_backup,
    )
    return await writer.write_node(joined, LOG)


async def replay_log(repository: Repository, tree: str) -> AsyncIterator[str | LogEntry]:
    """Yields the paths of the finished trees that a log builds on, and its entries, oldest first."""
    stack = [(tree, False)] if tree else []
    while stack:
        path, is_due = stack.pop()
        if not path.endswith(LOG):
            yield path
            continue
        log = await load_node(repository, Log, path)
        if is_due or not log.previous:
            for entry in log.entries:
                yield entry
        else:  # the record is read again when it is due, so that memory holds only paths
            stack += [(path, True), *((earlier, False) for earlier in reversed(log.previous))]
