"""The usage of buckets and folders agrees with what a listing shows, also across splits, merges and upgrades."""

from collections import Counter
from dataclasses import asdict, replace
from pathlib import Path

import pytest

from dwd.base.versions import Versioning
from dwd.meta.core.shard.commands import DeleteObject
from dwd.meta.core.shard.queries import GetCounts, SumFolders
from dwd.meta.core.shard.ranges import prefix_end
from dwd.meta.core.shard.usage.schema import MIGRATION
from dwd.meta.core.versions import Versions
from dwd.meta.range_scan import next_folder_page
from dwd.meta.usage import iter_bucket_usage
from dwd.objects.bodies import GivenBody
from dwd.objects.context import format_version_id
from tests.migrations.populations import put
from tests.migrations.subject import Subject
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.regions import USER
from tests.support.fakes.virtual_time import SeededRng
from tests.support.meta.one_bucket import BUCKET, Store, run_story

KEYS = ("d/a", "d/b/1", "d/b/2", "d/m", "d/z/ä", "top")


async def set_versioning(store: Store, versioning: Versioning) -> None:
    await store.objects.set_versioning(USER, BUCKET, versioning, deadline=store.site.soon())


async def scan(store: Store, prefix: str) -> dict[str, dict[str, int]]:
    start, folders = prefix.encode(), dict[str, Counter[str]]()
    query = SumFolders(bucket=BUCKET, prefix=prefix, first=start, end=prefix_end(start), limit=2)
    while True:
        page = await next_folder_page(store.meta, query, deadline=store.site.soon())
        for sums in map(asdict, page.folders):
            folders.setdefault(sums.pop("name"), Counter()).update(sums)
        if not page.next:
            return {name: dict(+sums) for name, sums in folders.items()}
        query = replace(query, first=page.next)


async def assert_counters_match_scan(store: Store) -> None:
    scanned, counted = sum(map(Counter, (await scan(store, "")).values()), Counter[str]()), Counter[str]()
    async for usage in iter_bucket_usage(store.meta, [BUCKET], with_parts=True, deadline=store.site.soon()):
        counted.update(objects=usage.current, bytes=usage.bytes - usage.noncurrent_bytes, markers=usage.markers)
        counted.update(noncurrent=usage.noncurrent, noncurrent_bytes=usage.noncurrent_bytes)
        counted.update(uploads=usage.uploads, upload_bytes=usage.upload_bytes)
    del scanned["deleted"], scanned["deleted_bytes"]
    assert counted == scanned
    assert (
        sum(counts.objects - counts.old_versions for counts in await store.ask_all(GetCounts())) == scanned["objects"]
    )


async def change_randomly(store: Store, rng: SeededRng) -> None:
    key, lot = KEYS[rng.below(len(KEYS))], rng.uniform(0, 1)
    stamps = store.site.rows(f"SELECT stamp FROM versions WHERE key = x'{key.encode().hex()}' AND NOT is_null")
    if lot < 0.5:
        await store.put(key, 1 + rng.below(50))
    elif lot < 0.7 or not stamps:
        await store.delete(key)
    else:
        version = format_version_id(stamps[rng.below(len(stamps))][0], b"", 0)
        await store.objects.delete_version(USER, BUCKET, key, version, deadline=store.site.soon())
    await assert_counters_match_scan(store)


def test_scan_sums_each_kind_of_data_by_folder(tmp_path: Path) -> None:
    async def story(store: Store) -> None:
        await store.put("d/gone/1", 7)
        await store.delete("d/gone/1")
        await set_versioning(store, Versioning.ENABLED)
        for key, size in (("d/a", 1), ("d/b/1", 10), ("d/b/1", 20), ("d/b/1", 30), ("d/b/c/2", 40), ("e", 5)):
            await store.put(key, size)
        await store.delete("d/b/c/2")
        upload = await store.begin_upload("d/z/film")
        body = GivenBody(bytes(300))
        await store.objects.put_part(USER, BUCKET, "d/z/film", upload, 1, body, deadline=store.site.soon())
        store.split()
        assert await scan(store, "d/") == {
            "d/": {"objects": 1, "bytes": 1},
            "d/b/": {"objects": 1, "bytes": 30, "noncurrent": 3, "noncurrent_bytes": 70, "markers": 1},
            "d/gone/": {"deleted": 1, "deleted_bytes": 7},
            "d/z/": {"uploads": 1, "upload_bytes": 300},
        }
        await assert_counters_match_scan(store)

    run_story(tmp_path, story)


@pytest.mark.slow
def test_counters_stay_exact_through_versioning_splits_and_merges(tmp_path: Path) -> None:
    async def story(store: Store) -> None:
        rng = SeededRng(3)
        for versioning in (Versioning.OFF, Versioning.ENABLED, Versioning.SUSPENDED, Versioning.ENABLED):
            if versioning is not Versioning.OFF:
                await set_versioning(store, versioning)
            for _ in range(15):
                await change_randomly(store, rng)
        store.split()
        for _ in store.trim_steps():
            await assert_counters_match_scan(store)
        await change_randomly(store, rng)
        store.merge()
        await change_randomly(store, rng)

    run_story(tmp_path, story)


def test_upgrade_counts_the_versions_that_exist(tmp_path: Path) -> None:
    with Subject(tmp_path, SHARD, Versions()) as shard:
        shard.climb(MIGRATION.version - 1)
        shard.send_all(replace(put(key, size), versioning=Versioning.ENABLED) for key in KEYS for size in (1, 2, 4))
        shard.send(DeleteObject(bucket="b", key="top", bucket_epoch=1, versioning=Versioning.ENABLED))
        shard.take_to(MIGRATION.version)
        assert shard.sql("SELECT * FROM old_totals") == [("b", 2 * len(KEYS) + 1, 1, 3 * len(KEYS) + 4)]
