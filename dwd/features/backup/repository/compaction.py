"""Turns a draft's log into a tree of format 2, and rewrites trees one branch at a time.

The result for each branch of a large tree is noted in `partial/`, under a name that derives from the work and from the
configuration's generation. An interrupted job therefore resumes at the next branch, on any node. A prune that deletes
anything starts a new generation, which voids the notes.
"""

from collections import Counter, deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from dwd.base.errors import Corrupt
from dwd.base.json_form import to_json
from dwd.features.backup.repository import tree_writer
from dwd.features.backup.repository.checkpoints import replay_log
from dwd.features.backup.repository.core.nodes import (
    BRANCH,
    LOG,
    Branch,
    BranchLink,
    Log,
    Partition,
    Rewrite,
    Root,
    Run,
    Totals,
    link_branch,
    partition_of_pages,
    sum_totals,
)
from dwd.features.backup.repository.core.packs import PACK_BYTES
from dwd.features.backup.repository.core.placed_rows import pack_id_of
from dwd.features.backup.repository.core.values import Page, Tree
from dwd.features.backup.repository.partitions import PartitionEditor
from dwd.features.backup.repository.spool import END, Spool
from dwd.features.backup.repository.tree_reader import load_node, load_top
from dwd.features.backup.repository.tree_writer import TreeWriter

BRANCH_PARTITIONS = 16
"""The partitions in a new branch. A branch is split when it has twice as many."""
BASE_RUNS_MAX = 16
FORMER_PAGES_MAX, FORMER_ROWS_MAX = 32, 16_384
"""The limits of a partition that is made of format 1 pages."""
Spend = Callable[[int], Awaitable[None]]
"""A callback that is told of bytes moved, and may pause the work."""
Edit = Callable[[Partition], Awaitable[Sequence[Partition]]]


class Compactor:
    """Derives new trees from saved ones. It returns roots without storing them."""

    def __init__(self, writer: TreeWriter, spend: Spend | None = None) -> None:
        self.editor = PartitionEditor(writer)
        self._writer, self._repository, self._spend = writer, writer.repository, spend
        self._spent_bytes = writer.written_bytes

    async def settle(self, tree: str) -> Root:
        """Returns a draft root with the versions of a saved tree of any kind."""
        log = await load_node(self._repository, Log, tree) if tree.endswith(LOG) else Log()
        changes = Spool(self._repository.scratch)
        root = await self._gather(tree, changes, is_full_backup=log.is_full_backup)
        since, after, results = log.since_unix_ms or root.cut_unix_ms, b"", []
        for link in root.branches or (None,):
            last = END if link is None or link is root.branches[-1] else link.last
            if (changed := await changes.next_key(after)) != END and changed <= last:
                work = partial(self._apply, link, changes, after, last, since)
                results.append(await self._resume(root, f"settle {tree} {after.hex()}", work))
            elif link:
                results.append(Rewrite(branches=(link,)))
            after = last
        return _replace_branches(root, results)

    async def drop_expired_rows(self, root: Root, now_unix_ms: int) -> Root:
        """Merges the partitions whose overridden rows may stay no longer."""

        async def edit(partition: Partition) -> Sequence[Partition]:
            is_due = 0 < partition.merge_unix_ms <= now_unix_ms
            return await self.editor.merge_all(partition) if is_due else [partition]

        return await self.rewrite(root, f"expire {now_unix_ms}", edit, lambda b: 0 < b.merge_unix_ms <= now_unix_ms)

    async def rewrite(self, root: Root, purpose: str, edit: Edit, is_wanted: Callable[[BranchLink], bool]) -> Root:
        """Replaces each partition in the wanted branches with what `edit` returns. `purpose` identifies the work."""

        async def work(link: BranchLink) -> list[Partition]:
            partitions: list[Partition] = []
            for partition in await self._writer.reader.read_branch(link):
                partitions += await edit(partition)
                await self._pace()
            return partitions

        results = [
            await self._resume(root, f"{purpose} {link.path}", partial(work, link))
            if is_wanted(link)
            else Rewrite(branches=(link,))
            for link in root.branches
        ]
        return _replace_branches(root, results)

    async def _gather(self, tree: str, changes: Spool, *, is_full_backup: bool) -> Root:
        """Builds a root from a log's finished trees and scanned runs, and puts all its other rows into `changes`."""
        root, last, appender = Root(), b"", _Appender(self._writer)
        async for item in replay_log(self._repository, tree):
            if isinstance(item, str):
                top = await load_top(self._repository, item)
                await appender.add_tree(top)
                last = max(last, appender.last)
                if isinstance(top, Root) and not is_full_backup:
                    root = replace(top, is_draft=True, origin=top.origin if top.is_draft else item)
                continue
            if is_full_backup and item.totals is not None and item.run.first > last:
                await appender.add_run(item.run, item.totals)
            else:
                async for rows, _ in self._writer.reader.merge_runs([item.run], b"", item.run.last):
                    await changes.put((0, row) for row in rows)
            last = max(last, item.run.last)
        return replace(root, branches=await appender.finish())

    async def _apply(
        self, link: BranchLink | None, changes: Spool, after: bytes, last: bytes, since_unix_ms: int
    ) -> list[Partition]:
        """Applies the changes in a branch's key range. A partition also takes the keys between it and the previous."""
        waiting, done = deque(await self._writer.reader.read_branch(link) if link else [Partition()]), []
        while waiting:
            partition = waiting.popleft()
            if batch := await changes.read_batch(after, partition.last if waiting else last):
                waiting.extendleft(reversed(await self.editor.apply(partition, batch, since_unix_ms) or [Partition()]))
                after = batch[-1][0]
                await self._pace()
            elif partition.runs:
                done.append(partition)
        return done

    async def _resume(self, root: Root, purpose: str, work: Callable[[], Awaitable[list[Partition]]]) -> Rewrite:
        note = f"partial/{self._writer.name(purpose.encode())}" if len(root.branches) > 1 else ""
        if note:
            with suppress(Corrupt):
                return await load_node(self._repository, Rewrite, note)
        before = self.editor.freed_bytes
        branches = await _write_branches(self._writer, await work())
        result = Rewrite(branches=tuple(branches), freed_bytes=self.editor.freed_bytes - before)
        if note:
            written = await self._repository.store(note, to_json(result))
            self._writer.written_bytes += written
        return result

    async def _pace(self) -> None:
        if self._spend and (size := self._writer.written_bytes - self._spent_bytes):
            self._spent_bytes += size
            await self._spend(size)


class _Appender:
    """Collects trees and runs, whose keys must ascend, into branches without rewriting any row."""

    def __init__(self, writer: TreeWriter) -> None:
        self.last = b""
        self._writer = writer
        self._branches: list[BranchLink] = []
        self._partitions: list[Partition] = []

    async def add_run(self, run: Run, totals: Totals) -> None:
        self.last = run.last
        newest = self._partitions[-1] if self._partitions else Partition()
        base = (*newest.base, run)
        if 1 < len(base) <= BASE_RUNS_MAX and sum(member.size for member in base) <= tree_writer.RUN_BYTES:
            self._partitions[-1] = Partition(base=base, totals=sum_totals([newest.totals, totals]))
        else:
            await self._add_partition(Partition(base=(run,), totals=totals))

    async def add_tree(self, top: Root | Tree) -> None:
        if isinstance(top, Root):
            await self.finish()
            self._branches += top.branches
            self.last = top.branches[-1].last if top.branches else self.last
            return
        pages: list[Page] = []
        for page in top.pages:
            pages.append(page)
            is_full = len(pages) == FORMER_PAGES_MAX or sum(one.versions for one in pages) >= FORMER_ROWS_MAX
            if is_full or page is top.pages[-1]:
                await self._add_pages(pages)
                self.last, pages = page.last, []

    async def finish(self) -> tuple[BranchLink, ...]:
        self._branches += await _write_branches(self._writer, self._partitions)
        self._partitions = []
        return tuple(self._branches)

    async def _add_pages(self, pages: Sequence[Page]) -> None:
        """Adds pages of format 1, together with a run without rows that lists their packs."""
        partition, used = partition_of_pages(pages), Counter[bytes]()
        for page in pages:  # release 1.1 recorded no sizes
            sizes = page.pack_bytes or [PACK_BYTES] * len(page.packs)
            used.update(dict(zip(map(pack_id_of, page.packs), sizes, strict=True)))
        if used:
            await self._writer.blobs.prepare_index()  # readers find the blobs of these rows only there
            partition = replace(partition, base=(*partition.base, await self._writer.write_run([], packs=used)))
        await self._add_partition(partition)

    async def _add_partition(self, partition: Partition) -> None:
        if len(self._partitions) == BRANCH_PARTITIONS:
            await self.finish()
        self._partitions.append(partition)


async def _write_branches(writer: TreeWriter, partitions: Sequence[Partition]) -> list[BranchLink]:
    count, links = max(len(partitions) // BRANCH_PARTITIONS, bool(partitions)), []
    for index in range(count):
        members = tuple(partitions[index * len(partitions) // count : (index + 1) * len(partitions) // count])
        links.append(link_branch(await writer.write_node(Branch(partitions=members), BRANCH), members))
    return links


def _replace_branches(root: Root, results: Sequence[Rewrite]) -> Root:
    return replace(
        root,
        branches=tuple(link for result in results for link in result.branches),
        freed_bytes=root.freed_bytes + sum(result.freed_bytes for result in results),
    )
