"""Trees in format 2 give back what was written, at a cost that follows the changes.

Runs and branches are tiny here, so that a few hundred versions make a tree with all its levels.
"""

import hashlib
import random  # noqa: TID251 - contents, not decisions of the daemon
from collections import Counter
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Corrupt, DwError, InvalidArgument
from dwd.base.ids import stamp_from_unix_ms
from dwd.base.units import DAY_MS
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.maintenance.lock_job import _lock_files
from dwd.features.backup.maintenance.prune_job import _delete_unused_files, _is_prunable
from dwd.features.backup.maintenance.repo_scan import RepoScan
from dwd.features.backup.repository import blobs, compaction, index_files, partitions, repack, spool, tree_writer
from dwd.features.backup.repository import repository as repositories
from dwd.features.backup.repository.archive import read_segment
from dwd.features.backup.repository.chain import replace_with_stub
from dwd.features.backup.repository.core import nodes
from dwd.features.backup.repository.core.content_root import content_root
from dwd.features.backup.repository.core.rows import split_fields
from dwd.features.backup.repository.core.run_files import open_section
from dwd.features.backup.repository.index_files import IndexFiles
from dwd.features.backup.repository.inventory import list_needed_files
from dwd.features.backup.repository.protection import check_files
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repack import repack_tree
from dwd.features.backup.repository.repository import open_repository
from dwd.features.backup.repository.tree_reader import TreeReader
from dwd.features.backup.repository.writer import open_writer
from tests.support.fakes.backup_data import (
    CLUSTER,
    IDENTITY,
    back_up,
    change,
    contents,
    new_writer,
    put_blobs,
    ship,
    version,
)
from tests.support.fakes.format_one import writing_format_one
from tests.support.fakes.lying_target import LyingTarget
from tests.support.sampling import examples


class CountingTarget(LyingTarget):
    """Counts requests by method and folder."""

    def __init__(self, stored=()):
        super().__init__(stored)
        self.calls, self.times = Counter(), {}

    def count(self, method, path):
        self.calls[method, path.partition("/")[0]] += 1

    async def get(self, path, *more):
        self.count("get", path)
        return await super().get(path, *more)

    async def exists(self, path):
        self.count("exists", path)
        return await super().exists(path)

    async def put(self, path, pieces):
        self.times.setdefault(path, len(self.times) + 1)
        return await super().put(path, pieces)

    async def files(self, folder="", *, after=""):
        self.count("list", folder)
        async for file in super().files(folder, after=after):
            yield replace(file, modified_unix_ms=self.times.get(file.path, 0))

    async def retain(self, path, until_unix_ms):
        self.count("retain", path)
        await super().retain(path, until_unix_ms)

    @property
    def size(self):
        return sum(map(len, self.stored.values()))


class Store:
    """A model of a bucket and its backups. Every step opens the repository on a node with empty caches."""

    def __init__(self, scratch):
        self.target, self.scratch, self.nodes = CountingTarget(), scratch, 0
        self.held, self.saved, self.tree, self.day, self.format = {}, {}, "", 1, 2

    async def open(self):
        self.nodes += 1
        return await open_repository(self.target, IDENTITY, scratch=self.scratch / str(self.nodes))

    async def writer(self):
        with writing_format_one() if self.format == 1 else nullcontext():
            return await open_writer(await self.open(), CLUSTER)

    async def back_up(self, added=(), removed=(), *, days=1, full=False):
        writer, stamp = await self.writer(), stamp_from_unix_ms((self.day + days) * DAY_MS)
        changes = [*(change(stamp, one) for one in added), *(change(stamp, one, removed=True) for one in removed)]
        held = {name: one for name, one in (self.held | {c.name: c.after for c in changes}).items() if one}
        state, full = [held[name] for name in sorted(held)], full or not self.tree
        draft = writer.draft("" if full else self.tree, page_bytes=500)
        await put_blobs(writer, state if full else added)
        await (draft.add(state) if full else draft.apply(changes))
        tree = await draft.save() if self.format == 1 else await repack_tree(writer, await draft.save(), spend)
        manifest = await back_up(writer, [], stamp, tree=tree)
        assert (manifest.versions, manifest.content_root) == (len(state), content_root(state))
        assert manifest.object_bytes == sum(one.content.size for one in state)
        self.held, self.tree, self.day, self.saved[manifest.number] = held, manifest.tree, self.day + days, state
        return manifest

    async def prune(self, keep=1):
        repository = await self.open()
        for number in sorted(self.saved)[:-keep]:
            del self.saved[number]
            await replace_with_stub(repository, number)
        scan = await self.scan()
        assert not scan.findings
        for path in [file.path async for file in scan.iter_unused_files() if _is_prunable(file.path)]:
            await self.target.delete(path)
        await repository.start_generation(CLUSTER)
        await IndexFiles(repository, repairs=True).tidy(pruned_share=await scan.measure_unused_packs())

    async def scan(self):
        scan = RepoScan(await self.open())
        await scan.scan_all({})
        return scan

    async def view(self, number=0):
        reader = Reader(await self.open())
        return await reader.view(await reader.manifest(f"b{number or max(self.saved)}"))

    async def check(self):
        for number, state in self.saved.items():
            assert await contents(await self.view(number)) == state


async def spend(_size):
    pass


def hashed(number, size=300, *, salt=0, blocks=False):
    key = hashlib.sha256(b"%d" % number).hexdigest()[:16]
    if blocks:
        return version(key, blobs=[b"%08d-%d" % (number, salt)])
    return version(key, random.Random(f"{number} {salt}").randbytes(size))


@pytest.fixture(autouse=True)
def _tiny_nodes(monkeypatch):
    monkeypatch.setattr(tree_writer, "RUN_BYTES", 4_000)
    monkeypatch.setattr(tree_writer, "BATCH_BYTES", 20_000)
    monkeypatch.setattr(tree_writer, "RUN_PAGE_BYTES", 700)
    monkeypatch.setattr(spool, "BATCH_BYTES", 3_000)
    monkeypatch.setattr(compaction, "BRANCH_PARTITIONS", 2)
    monkeypatch.setattr(compaction, "FORMER_PAGES_MAX", 4)
    monkeypatch.setattr(partitions, "CHEAP_MERGE_BYTES", 0)
    monkeypatch.setattr(partitions, "FAN_IN", 3)
    monkeypatch.setattr(repack, "DEAD_BYTES_MIN", 100)
    monkeypatch.setattr(blobs, "BLOBS_MAX", 8)
    monkeypatch.setattr("dwd.features.backup.repository.tree_reader.WHOLE_FILE_BYTES_MAX", 1_500)


@pytest.fixture
def _large(monkeypatch):
    """Makes every tree and index count as too large to be checked by each backup."""
    monkeypatch.setattr(nodes, "SMALL_RUNS_MAX", 0)
    monkeypatch.setattr(index_files, "SMALL_BYTES_MAX", -1)


@pytest.fixture
async def store(tmp_path):
    made = Store(tmp_path)
    with writing_format_one():  # the first writer of format 2 upgrades it
        await new_writer(made.target, tmp_path)
    return made


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(3)))
async def test_backups_equal_a_model_when_changes_merges_and_prunes_are_random(store, seed, monkeypatch):
    rng = random.Random(seed)
    monkeypatch.setattr(partitions, "SCATTERED_SHARE", 4)
    monkeypatch.setattr(nodes, "SMALL_RUNS_MAX", seed % 2 * 64)
    for step in range(12):
        store.format = 1 if step < seed % 3 else 2
        numbers = rng.sample(range(160), rng.choice([1, 3, 10, 60]) if step else 70)
        added = [hashed(n, rng.choice([0, 50, 400]), salt=rng.randrange(2), blocks=n % 3 == 0) for n in numbers]
        added += [version(f"log/{step:02}-{n}", b"text " * 99) for n in range(rng.choice([0, 0, 30]))]
        removed = rng.sample(list(store.held.values()), len(store.held) * rng.choice([0, 0, 2, 2, 20, 100]) // 100)
        await store.back_up(added, [*removed, hashed(999)], days=rng.choice([1, 1, 20]), full=rng.random() < 0.1)
        if rng.random() < 0.3:
            await store.prune(keep=rng.choice([1, 3]))
        state, view, name = store.saved[max(store.saved)], await store.view(), added[0].name
        scope = Scope(bucket=name.bucket, prefix=name.key[0])
        inside = [one for one in state if one.name.key[0] == name.key[0] and one.name > name]
        assert [one async for one in view.versions(scope, after=name)] == inside
        of_key = [one async for one in view.versions_of(name.bucket, name.key)]
        assert of_key == [one for one in state if one.name == name]
        assert sum([span.versions async for span in view.spans()]) == len(state)
    await store.check()


async def test_ranges_are_joined_when_changes_are_saved_between_their_scans(store, monkeypatch):
    monkeypatch.setattr("dwd.features.backup.repository.checkpoints.ENTRIES_MAX", 3)
    scanned, trees = sorted((hashed(n, blocks=n % 2) for n in range(120)), key=lambda one: one.name), ["", "", ""]
    held = {one.name: one for one in scanned}
    for start in range(0, 120, 10):
        store.format = 1 if start < 20 else 2  # an earlier release began the scan
        writer, part = await store.writer(), scanned[start : start + 10]
        draft, rewritten = writer.draft(trees[start // 40]), version(part[1].name.key, b"new" * 70)
        await put_blobs(writer, part)
        await draft.apply([change(5, part[0], removed=True), change(5, rewritten)])
        await draft.add(part)
        trees[start // 40] = await draft.save()
        held |= {part[0].name: None, rewritten.name: rewritten}
    with pytest.raises(InvalidArgument, match="overlap"):
        await writer.join([trees[0], trees[0]])
    joined = await writer.join(["", *reversed(trees)])
    scan = await store.scan()
    await scan.mark_unfinished([joined])
    for path in [file.path async for file in scan.iter_unused_files() if _is_prunable(file.path)]:
        await store.target.delete(path)
    manifest, state = await back_up(await store.writer(), [], 10, tree=joined), list(filter(None, held.values()))
    assert await contents(await store.view(1)) == state
    assert (manifest.versions, manifest.content_root) == (len(state), content_root(state))


async def test_a_checkpoint_reads_one_file_and_writes_only_its_rows_when_the_draft_is_large(store):
    await store.back_up([hashed(n) for n in range(300)])
    tree, sizes = store.tree, []
    for step in range(70):
        writer, before = await store.writer(), store.target.size
        draft, store.target.gets = writer.draft(tree), []
        await draft.apply([change(5, hashed(4 * step + n, salt=1)) for n in range(4)])
        tree = await draft.save()
        assert len(store.target.gets) == 1
        sizes.append(store.target.size - before)
    assert max(sizes) < 6_000


@pytest.mark.usefixtures("_large")
async def test_an_incremental_backup_lists_once_and_does_not_read_the_rest_when_few_versions_change(store):
    await store.back_up([hashed(n, blocks=n % 2) for n in range(600)])
    runs, before = len(store.target.below("pages/")), store.target.size
    store.target.calls.clear()
    old = hashed(1, blocks=True)
    await store.back_up([hashed(700, blocks=True), replace(old, content=replace(old.content, headers=b"tags"))])
    calls = store.target.calls
    assert (calls["list", "packs"], calls["list", "pages"], calls["get", "packs"]) == (1, 1, 1)
    assert calls["exists", "packs"] == 1
    assert calls["get", "pages"] <= 6 < runs // 3
    assert store.target.size - before < before / 30
    await store.check()


@pytest.mark.slow
@pytest.mark.usefixtures("_large")
async def test_bytes_written_and_requests_follow_the_new_bytes_when_keys_are_hashes(store, monkeypatch):
    monkeypatch.setattr(tree_writer, "RUN_BYTES", 100_000)
    monkeypatch.setattr(tree_writer, "BATCH_BYTES", 2_000_000)
    monkeypatch.setattr(tree_writer, "RUN_PAGE_BYTES", 10_000)
    monkeypatch.setattr(spool, "BATCH_BYTES", 2_000_000)
    monkeypatch.setattr(partitions, "FAN_IN", 12)
    await store.back_up([hashed(n, 2_000) for n in range(1_000)])
    before = store.target.size
    for start in range(1_000, 1_300, 10):
        await store.back_up([hashed(n, 2_000) for n in range(start, start + 10)])
    assert store.target.size - before < 3 * 300 * 2_000
    store.target.calls.clear()
    assert len(await contents(await store.view())) == 1_300
    assert store.target.calls["get", "packs"] < 130


async def test_a_full_backup_stores_no_data_again_when_an_earlier_backup_has_it(store):
    await store.back_up([hashed(n, blocks=n % 2) for n in range(100)])
    await store.back_up([hashed(n, blocks=n % 2) for n in range(100, 110)])
    packs = store.target.below("packs/")
    await store.back_up(full=True)
    assert store.target.below("packs/") == packs
    await store.check()


@pytest.mark.parametrize("ranges", [1, 2])
async def test_backup_is_committed_when_its_whole_scan_was_saved_in_format_one(store, ranges):
    state, trees = sorted((hashed(n, blocks=n % 2) for n in range(20)), key=lambda one: one.name), []
    store.format = 1
    for part in (state[:10], state[10:]) if ranges == 2 else (state,):
        await put_blobs(writer := await store.writer(), part)
        await (draft := writer.draft()).add(part)
        trees.append(await draft.save())
    store.format = 2
    writer = await store.writer()
    tree = await writer.join(trees) if ranges == 2 else trees[0]
    manifest = await writer.commit(tree, policy="all", scope=Scope(), hold=1, cut=10, positions={}, control=b"control")
    assert manifest.tree.endswith(nodes.ROOT)
    assert await contents(await store.view(1)) == state
    assert not (await store.scan()).findings


@pytest.mark.slow
async def test_packs_of_format_one_are_kept_when_its_tree_is_continued(store):
    store.format = 1
    await store.back_up([hashed(n, blocks=n % 2) for n in range(200)])
    assert {stored[:6] for stored in store.target.stored.values()} == {b"DWDB\0\1"}
    store.format, data = 2, {*store.target.below("pages/"), *store.target.below("packs/")}
    await store.back_up([hashed(201)])
    await store.prune()
    assert data < store.target.stored.keys()
    await store.check()
    packs = {path for path in store.target.below("packs/") if not path.endswith(nodes.BODIES)}
    await store.back_up([hashed(n) for n in range(202, 260)])
    await store.back_up(days=31)
    await store.prune()
    await store.check()
    assert {path for path in store.target.below("packs/") if not path.endswith(nodes.BODIES)} == packs


async def test_a_deleted_version_leaves_the_repository_when_later_backups_replace_its_own(store):
    async def is_named():
        key, plain = (await store.open()).key, []
        for path in store.target.below("pages/"):
            boxes = enumerate(split_fields(store.target.stored[path][6:]))
            plain += [open_section(key, path, n, len(box).to_bytes(4) + box) for n, box in boxes]
        return any(gone.name.key.encode() in section for section in plain)

    gone = hashed(7)
    await store.back_up([hashed(n) for n in range(100)])
    await store.back_up(removed=[gone])
    await store.prune()
    assert await is_named()
    await store.back_up(days=30)
    await store.prune()
    assert not await is_named()
    await store.check()


@pytest.mark.usefixtures("_large")
async def test_space_is_freed_by_the_next_prune_when_most_versions_are_deleted(store):
    versions = [hashed(n, 1_000, blocks=n % 2) for n in range(300)]
    await store.back_up(versions)
    before = store.target.size
    await store.back_up(removed=versions[::5] + versions[1::5] + versions[2::5] + versions[3::5])
    await store.prune()
    assert store.target.size < before * 0.35
    await store.check()


@pytest.mark.slow
@pytest.mark.parametrize("loses_answer", [pytest.param(False, marks=pytest.mark.campaign), True])
async def test_finished_backups_stay_whole_when_any_write_of_a_backup_with_merges_fails(store, loses_answer):
    versions = [hashed(n, blocks=n % 4 == 0) for n in range(36)]
    store.format = 1
    await store.back_up(versions)
    store.format = 2
    for start in (60, 66):
        await store.back_up([hashed(n, blocks=n % 2) for n in range(start, start + 3)])
    step = ([hashed(n, blocks=n % 2) for n in range(72, 78)], sorted(versions, key=lambda one: one.name)[:8:2])
    stored, before, store.target.puts = dict(store.target.stored), dict(vars(store)), []
    saved = dict(store.saved)
    await store.back_up(*step)
    assert {path.partition("/")[0] for path in store.target.puts} >= {"index", "packs", "pages", "trees", "partial"}
    for failing in range(1, len(store.target.puts) + 1):
        vars(store).update(before, target=CountingTarget(stored), saved=dict(saved), nodes=store.nodes)
        store.target.failing_put, store.target.loses_answer = failing, loses_answer
        with pytest.raises(DwError, match="twin"):
            await store.back_up(*step)
        assert not (await store.scan()).findings
        assert await contents(await store.view()) == saved[3]
        assert (await store.back_up(*step)).number == 4
        assert await contents(await store.view()) == store.saved[4]


async def test_merging_resumes_at_the_next_branch_when_it_was_interrupted(store):
    await store.back_up([hashed(n) for n in range(400)])
    draft = (await store.writer()).draft(store.tree)
    await draft.apply([change(5, hashed(n, salt=1)) for n in range(0, 400, 4)])
    tree, stored, store.target.puts = await draft.save(), dict(store.target.stored), []
    await repack_tree(await store.writer(), tree, spend)
    writes, store.target = len(store.target.puts), CountingTarget(stored)
    store.target.failing_put = writes - 2
    with pytest.raises(DwError, match="twin"):
        await repack_tree(await store.writer(), tree, spend)
    store.target.puts, store.target.failing_put = [], 0
    await back_up(await store.writer(), [], 10, tree=await repack_tree(await store.writer(), tree, spend))
    assert len(store.target.puts) < writes / 2
    assert await contents(await store.view(2)) == sorted(
        (hashed(n, salt=int(n % 4 == 0)) for n in range(400)), key=lambda one: one.name
    )


@pytest.mark.usefixtures("_large")
@pytest.mark.parametrize("harm", ["damaged", "all lost", "one lost"])
async def test_the_index_is_rebuilt_from_the_packs_when_it_is_harmed(store, harm, monkeypatch):
    monkeypatch.setattr(index_files, "ENTRIES_MAX", 13)
    await store.back_up([hashed(n, blocks=True) for n in range(60)])
    await IndexFiles(await store.open(), repairs=True).rebuild(merges=True)
    packs, paths = store.target.below("packs/"), store.target.below("index/")
    for path in paths if harm == "all lost" else paths[1:2]:
        store.target.flip(path) if harm == "damaged" else store.target.stored.pop(path)
    await store.check()
    await store.back_up(full=True)
    assert store.target.below("packs/") == packs
    store.target.calls.clear()
    await store.back_up(full=True)
    assert store.target.calls["get", "packs"] == len(packs)  # each table once, and no rebuild


@pytest.mark.usefixtures("_large")
async def test_packs_are_listed_instead_of_checked_when_a_full_backup_meets_many(store, monkeypatch):
    monkeypatch.setattr(repositories, "CHECKS_BEFORE_LISTING", 3)
    await store.back_up([hashed(n, blocks=True) for n in range(200)])
    damaged = store.target.below("packs/")[0]
    store.target.flip(damaged)
    await (await store.open()).mark_unusable(damaged)
    store.target.calls.clear()
    await store.back_up(full=True)
    assert store.target.calls["exists", "packs"] < 3
    await store.check()  # the first backup finds the new copy too


@pytest.mark.usefixtures("_large")
async def test_blobs_of_the_archive_are_found_without_a_listing_when_its_rows_are_saved(store):
    await store.back_up([hashed(n, blocks=True) for n in range(20)])
    late = hashed(21, blocks=True)
    segment = await ship(await open_writer(await store.open(), CLUSTER, refresh=False), 0, 20, [change(15, late)])
    writer = await store.writer()
    store.target.calls.clear()
    draft = writer.draft(store.tree)
    await draft.apply_rows((await read_segment(writer.repository, segment))[1])
    tree = await draft.save()
    assert store.target.calls["list", "packs"] == 0
    await back_up(writer, [], 20, tree=tree)
    assert late in await contents(await store.view(2))
    assert not await (await store.writer()).blobs.find_missing([late.blocks[0].blob])


async def test_a_scan_reads_a_file_once_when_many_backups_share_it(store):
    await store.back_up([hashed(n) for n in range(200)])
    for number in range(200, 210):
        await store.back_up([hashed(number)])
    store.target.gets = []
    await store.scan()
    reads = Counter(path for path in store.target.gets if path.startswith(("trees/", "pages/", "packs/")))
    assert set(reads.values()) == {1}


@pytest.mark.usefixtures("_large")
@pytest.mark.parametrize("suffix", [nodes.BRANCH, nodes.RUN, nodes.BODIES])
@pytest.mark.parametrize("is_lost", [False, True])
async def test_damage_is_named_and_not_inherited_when_a_shared_file_is_harmed(store, suffix, is_lost):
    await store.back_up([hashed(n) for n in range(150)])
    await store.prune()
    first = set(store.target.stored)
    await store.back_up([version("zz")])
    last = await Reader(await store.open()).read_top(await Reader(await store.open()).manifest("b2"))
    shared = first - {*(await contents_of_last_branch(store, last))}
    path = min(
        path for path in shared if path.endswith(suffix) and (suffix != nodes.BRANCH or path == last.branches[0].path)
    )
    store.target.stored.pop(path) if is_lost else store.target.flip(path)
    with pytest.raises(Corrupt, match=rf"{path} .* affects .*photos/.* in backup b2"):
        await contents(await store.view())
    scan = await store.scan()
    async for file in scan.iter_needed_files():
        await scan.check(file)
    assert "(needed by b1 to b2); this affects objects " in scan.findings.pop(path)
    assert not scan.findings
    await (await store.open()).mark_unusable(path)
    with pytest.raises(Corrupt, match=path):
        await store.back_up([version("zzz")])
    await store.back_up(full=True)
    assert await contents(await store.view()) == store.saved[3]


async def contents_of_last_branch(store, root):
    branch = await (await store.writer()).trees.reader.read_branch(root.branches[-1])
    return [run.path for partition in branch for run in partition.runs]


@pytest.mark.slow
@pytest.mark.usefixtures("_large")
async def test_every_needed_file_stays_locked_when_only_new_files_are_locked_by_most_backups(tmp_path):
    store = Store(tmp_path)
    await new_writer(store.target, tmp_path, lock_days=20)
    calls = []
    for step in range(9):
        store.target.calls.clear()
        manifest = await store.back_up([hashed(n, blocks=n % 2) for n in ([300 + step] if step else range(300))])
        calls.append(sum(count for (method, _), count in store.target.calls.items() if method == "retain"))
        needed = await list_needed_files(await store.open(), manifest)
        assert min(store.target.retained[path] for path in needed) >= manifest.locked_until_unix_ms > 0
    assert [count > calls[0] / 2 for count in calls] == [step in {0, 6} for step in range(9)]


async def test_versions_without_data_are_counted_and_found_when_they_lie_in_a_later_run(store):
    await store.back_up([hashed(n) for n in range(100)])
    unsaved = replace(hashed(5), inline=None)
    manifest = await store.back_up([unsaved])
    assert (manifest.unsaved, await Reader(await store.open()).sample_unsaved(manifest)) == (1, [unsaved])
    assert (await store.back_up([hashed(5)])).unsaved == 0


async def force_prune(store):
    """Deletes what a prune with --force deletes. Returns its scan."""
    scan = await store.scan()
    await _delete_unused_files(SimpleNamespace(report=AsyncMock()), await store.open(), scan)
    return scan


async def damage_list_of_packs(store):
    """Flips a bit in the list of packs of the newest backup's first run that has one. Returns that run."""
    reader = Reader(await store.open())
    root = await reader.read_top(await reader.manifest(f"b{max(store.saved)}"))
    partition = (await TreeReader(await store.open()).read_branch(root.branches[0]))[0]
    run = next(run for run in (*partition.base, *partition.deltas) if run.packs)
    stored = bytearray(store.target.stored[run.path])
    stored[run.ends[2] - 3] ^= 1
    store.target.stored[run.path] = bytes(stored)
    return run


@pytest.mark.usefixtures("_large")
async def test_a_lost_pack_is_not_inherited_when_a_forced_prune_has_run(store):
    await store.back_up([hashed(n) for n in range(50)])
    del store.target.stored[pack := store.target.below("packs/")[0]]
    await (await store.open()).mark_unusable(pack)
    await force_prune(store)
    with pytest.raises(Corrupt, match=pack):
        await store.back_up([version("zz")])


async def test_a_forced_prune_keeps_the_packs_when_only_their_list_is_damaged(store):
    await store.back_up([hashed(n, blocks=n % 2) for n in range(50)])
    await damage_list_of_packs(store)
    await force_prune(store)
    await store.check()


async def test_no_prune_can_be_forced_when_the_packs_of_format_one_pages_are_unknown(store):
    store.format = 1
    await store.back_up([hashed(n, blocks=True) for n in range(20)])
    store.format = 2
    await store.back_up()
    assert not (await damage_list_of_packs(store)).rows
    assert (await store.scan()).blind


async def test_a_legal_hold_reaches_the_other_files_when_a_run_is_lost(store):
    await store.back_up([hashed(n) for n in range(100)])
    del store.target.stored[lost := store.target.below("pages/")[0]]
    store.target.hold = AsyncMock()
    with pytest.raises(Corrupt, match=lost):
        await _lock_files(SimpleNamespace(report=AsyncMock(), cursor=b"+"), await store.open(), 1)
    assert {call.args[0] for call in store.target.hold.await_args_list} > set(store.target.below("pages/"))


async def test_all_lost_packs_are_marked_when_a_backup_finds_one_missing(store):
    await store.back_up([hashed(n, blocks=True) for n in range(200)])
    for pack in (packs := store.target.below("packs/")):
        del store.target.stored[pack]
    reader = Reader(repository := await store.open())
    with pytest.raises(Corrupt):
        await check_files(repository, replace(await reader.read_top(await reader.manifest("b1")), is_draft=True))
    assert await repository.list_unusable() == set(packs)


@pytest.mark.usefixtures("_large")
async def test_a_full_backup_stores_blocks_again_when_the_table_of_their_pack_is_damaged(store):
    await store.back_up([hashed(n, blocks=True) for n in range(20)])
    pack = store.target.below("packs/")[0]
    store.target.stored[pack] = bytes(len(store.target.stored[pack]))
    await store.back_up(full=True)
    assert await (await store.open()).list_unusable() == {pack}
    await store.check()


async def test_a_full_backup_stores_small_objects_again_when_their_pack_is_damaged(store):
    await store.back_up([hashed(n) for n in range(50)])
    store.target.flip(store.target.below("packs/")[0])
    await store.back_up(full=True)
    assert await contents(await store.view()) == store.saved[2]


@pytest.mark.usefixtures("_large")
async def test_a_backup_fails_when_its_repacking_meets_a_damaged_body(store):
    versions = [hashed(n, 1_000) for n in range(100)]
    await store.back_up(versions)
    for pack in store.target.below("packs/"):
        store.target.stored[pack] = store.target.stored[pack][:20] + bytes(len(store.target.stored[pack]) - 20)
    with pytest.raises(Corrupt, match=nodes.BODIES):
        await store.back_up(removed=[one for n, one in enumerate(versions) if n % 5])


@pytest.mark.usefixtures("_large")
async def test_the_tree_is_searched_once_when_a_mark_of_another_backup_stays(store):
    await store.back_up([hashed(n) for n in range(300)])
    await (await store.open()).mark_unusable(f"packs/{'0' * 40}")
    await store.back_up([hashed(300)])
    store.target.calls.clear()
    await store.back_up([hashed(301)])
    assert store.target.calls["get", "pages"] < len(store.target.below("pages/")) / 3


@pytest.mark.usefixtures("_large")
@pytest.mark.parametrize("blocks", [False, True])
@pytest.mark.parametrize("is_new", [False, True])
async def test_a_large_incremental_backup_fails_when_a_pack_is_lost(store, blocks, is_new):
    await store.back_up([hashed(n, blocks=blocks) for n in range(100)])
    old, writer, added = set(store.target.below("packs/")), await store.writer(), hashed(100, blocks=blocks)
    await put_blobs(writer, [added])
    await (draft := writer.draft(store.tree)).apply([change(5, added)])
    tree = await repack_tree(writer, await draft.save(), spend)
    del store.target.stored[pack := min(set(store.target.below("packs/")) - old if is_new else old)]
    with pytest.raises(Corrupt, match=pack):
        await back_up(writer, [], 20, tree=tree)
