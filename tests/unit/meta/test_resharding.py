"""What becomes of a shard's rows in a split and a merge, seen through the object service. `tests.sim` adds faults."""

import asyncio
import dataclasses
import typing
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from dwd.base.errors import Conflict, NotFound, PermissionDenied, WrongShard
from dwd.base.ids import BlockId, GroupId, LogIndex, RegionId, Stamp
from dwd.base.notifications import Rule, encode_rules
from dwd.base.versions import Versioning
from dwd.features.backup.capture.holds import Hold
from dwd.meta import codec, foreign_blocks, range_scan
from dwd.meta.core.control.commands import Holder, Quota, SetQuota
from dwd.meta.core.idempotency import ANSWERED, Once
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard import cursors, queries
from dwd.meta.core.shard.changelog.commands import (
    HISTORY_LOST,
    GetHolds,
    HistoryPage,
    ReleaseHold,
    ScanVersions,
    SetHold,
)
from dwd.meta.core.shard.column_scan.queries import ObjectFact, ScanObjects
from dwd.meta.core.shard.commands import DeleteObject, GetCursor, PutObject, ReplaceBlock, SetCursor
from dwd.meta.core.shard.outbox.commands import PeekQueue
from dwd.meta.core.shard.outbox.rows import ROW_OVERHEAD_BYTES
from dwd.meta.core.shard.queries import ListUploads
from dwd.meta.core.shard.ranges import LAST
from dwd.meta.core.shard.replication.commands import ForgetBucket, ShareBucket
from dwd.meta.core.shard.replication.queries import FeedPage
from dwd.meta.core.shard.resharding import merge, trim
from dwd.meta.core.shard.resharding.commands import ClaimedAnswer
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.meta.store.mirrors import PAGES_A_STEP
from dwd.meta.store.state_hash import LOCAL_TABLES
from dwd.objects.bodies import GivenBody
from dwd.objects.values import CompletedPart, CopySource, ObjectHeaders
from tests.sim.regions import reshaping
from tests.sim.regions.settle import collect_garbage
from tests.sim.regions.site import BLOCK_BYTES
from tests.support.fakes.meta_group import Group, content_hash
from tests.support.fakes.regions import USER
from tests.support.meta.one_bucket import BUCKET, LEFT, RIGHT, SIZES, Store, run_story


@pytest.fixture
def run(tmp_path: Path, no_trash: None) -> Callable[[Callable[[Store], Awaitable[None]]], None]:
    return partial(run_story, tmp_path)


@pytest.mark.slow
def test_every_key_is_listed_and_counted_once_at_every_step_of_a_trim(run: Any) -> None:
    keys = ["a", "d/a", "d/l", "d/m", "d/z", "x"]

    async def story(store: Store) -> None:
        meta, soon = store.meta, store.site.soon
        await store.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
        for key in keys:
            await store.put(key), await store.put(key, 100), await store.begin_upload(key)
        store.split()
        for _ in store.trim_steps():
            listed = await meta.list_objects(queries.ListObjects(bucket=BUCKET), deadline=soon())
            rolled = await meta.list_objects(queries.ListObjects(bucket=BUCKET, delimiter="/"), deadline=soon())
            versions = await meta.list_versions(queries.ListVersions(bucket=BUCKET), deadline=soon())
            uploads = await meta.list_uploads(ListUploads(bucket=BUCKET), deadline=soon())
            assert [row.key for row in listed.objects] == [row.key for row in uploads.uploads] == keys
            assert ([row.key for row in rolled.objects], rolled.prefixes) == (["a", "x"], ("d/",))
            assert [row.key for row in versions.versions] == sorted(keys * 2)
            scans = await store.ask_all(ScanVersions(bucket=BUCKET))
            assert [image.key for page in scans for image in page.images] == sorted(keys * 2)
            used = [page.buckets[0] for page in await store.ask_all(queries.GetUsage(bucket=BUCKET))]
            assert [(one.objects, one.bytes, one.uploads) for one in used] == [(6, 330, 3)] * 2
            pages = await store.ask_all(queries.BlockPage(first=0, last=0xFFFF))
            assert sorted(block.key for page in pages for block in page.blocks) == keys
        await store.collect()

    run(story)


@pytest.mark.parametrize("versions", [False, True], ids=["objects", "versions"])
@pytest.mark.parametrize("split_after", [1, 3, 5])
def test_scan_of_sql_gives_each_row_once_across_a_split_and_a_merge(run: Any, split_after: int, versions: bool) -> None:
    """Each row ends a page. The keys are neighbours, or hold the characters whose numbers part the cells."""
    keys = ["d/l\U0010ffff", "d/m", "d/m\0", "d/m\0\0", "\xfd\xfe\xff", "\uffff", "\U00010000"]

    async def story(store: Store) -> None:
        put = PutObject(bucket=BUCKET, key="", bucket_epoch=1 << 40, size=1, etag="e", inline=b"x")
        for key in keys * 2:  # the object service takes no new key with a NUL
            command = dataclasses.replace(put, key=key, versioning=Versioning.ENABLED)
            store.site.apply(store.meta.view.group_of(BUCKET, key), command)
        query: ScanObjects | None
        query = ScanObjects(bucket=BUCKET, first=b"", end=LAST, facts=(ObjectFact.KEY,), versions=versions)
        changes, found = {split_after: store.split, split_after + 2: store.merge}, []
        while query is not None:
            asked = dataclasses.replace(query, limit=1)
            page, query = await range_scan.next_page(store.meta, asked, deadline=store.site.soon())
            found += [page.columns[0].decode()] * page.rows
            if change := changes.pop(len(found), None):
                change()
        assert not changes
        assert found == sorted(keys * (1 + versions))

    run(story)


def test_pages_of_versions_go_on_across_the_cut_while_both_sides_have_the_key(run: Any) -> None:
    async def story(store: Store) -> None:
        await store.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=store.site.soon())
        for key in (LEFT, LEFT, LEFT, RIGHT, RIGHT):
            await store.put(key)
        store.split()
        query, seen = queries.ListVersions(bucket=BUCKET, limit=2), []
        while True:
            page = await store.meta.list_versions(query, deadline=store.site.soon())
            seen += [(row.key, row.version) for row in page.versions]
            if not page.truncated:
                break
            query = dataclasses.replace(query, after_key=page.next_key, after_version=page.next_version)
        assert len(seen) == len(set(seen)) == 5

    run(story)


@pytest.mark.slow
@pytest.mark.parametrize("size", SIZES.values(), ids=SIZES)
@pytest.mark.parametrize("then", ["nothing", "trim", "merge", "split again"])
def test_copy_keeps_its_bytes_when_its_source_goes_beyond_the_cut(run: Any, size: int, then: str) -> None:
    async def story(store: Store) -> None:
        body = await store.put(LEFT, size)
        await store.copy(LEFT, RIGHT)
        store.split()
        if then != "nothing":
            await store.collect()
        if then == "merge":
            store.merge()
        elif then == "split again":
            store.split(b"bkt\0d/b"), store.split(b"bkt\0d/y")
        await store.delete(LEFT)
        await store.copy(RIGHT, "d/zz")
        await store.delete(RIGHT)
        assert await store.get("d/zz") == body
        await store.collect()
        assert await store.get("d/zz") == body
        await store.delete("d/zz")
        await store.collect()
        assert store.site.shelf.held == {}

    run(story)


async def restore_copy_after_split(store: Store, size: int, *, trims: bool) -> set[str]:
    """Returns the blocks' storage classes after restoring an archived copy whose source is in another shard."""
    body, archived, soon = store.site.wan.rng.token_bytes(size), ObjectHeaders(storage_class="GLACIER"), store.site.soon
    await store.objects.put(USER, BUCKET, LEFT, GivenBody(body), headers=archived, deadline=soon())
    source = CopySource(bucket=BUCKET, key=LEFT)
    await store.objects.copy(USER, source, BUCKET, RIGHT, headers=lambda _: archived, deadline=soon())
    assert len(store.site.shelf.held) == -(-size // BLOCK_BYTES), "the copy shares the blocks"
    store.split()
    if trims:
        reshaping.trim(store.site)
    with (
        patch("dwd.objects.restore.class_remote_tier", return_value="far"),
        patch("dwd.meta.core.shard.resharding.commands.NAMES_MAX", 2),
    ):
        assert await store.objects.restore(USER, BUCKET, RIGHT, days=1, deadline=soon())
    await store.collect()
    assert await store.get(RIGHT) == body
    return {storage_class for (storage_class,) in store.site.rows("SELECT class FROM block_classes")}


@pytest.mark.parametrize("size", SIZES.values(), ids=SIZES)
@pytest.mark.parametrize("trims", [False, True])
def test_restore_moves_the_blocks_that_another_shard_owns(run: Any, size: int, trims: bool) -> None:
    async def story(store: Store) -> None:
        assert await restore_copy_after_split(store, size, trims=trims) == {"STANDARD"}

    run(story)


def test_upload_keeps_a_copied_part_when_its_source_goes_beyond_the_cut(run: Any) -> None:
    async def story(store: Store) -> None:
        body, upload = await store.put(LEFT, 3 * BLOCK_BYTES), await store.begin_upload(RIGHT)
        source, soon = CopySource(bucket=BUCKET, key=LEFT), store.site.soon
        part = await store.objects.copy_part(USER, source, None, BUCKET, RIGHT, upload, 1, deadline=soon())
        assert len(store.site.shelf.held) == 3, "the part shares the blocks"
        store.split()
        await store.delete(LEFT)
        reshaping.trim(store.site)
        parts = (CompletedPart(number=1, etag=part.etag),)
        await store.objects.complete_upload(USER, BUCKET, RIGHT, upload, parts, deadline=soon())
        await store.collect()
        assert await store.get(RIGHT) == body

    run(story)


def test_copy_moves_the_bytes_when_the_shard_is_split_under_it(run: Any) -> None:
    async def story(store: Store) -> None:
        body, keyed = await store.put(LEFT, 200), store.meta.keyed

        async def late(*arguments: Any, **options: Any) -> Any:
            if len(store.site.shards) == 1:
                store.split()
            return await keyed(*arguments, **options)

        with patch.object(store.meta, "keyed", late):
            await store.copy(LEFT, RIGHT)
        await store.delete(LEFT)
        await store.collect()
        assert await store.get(RIGHT) == body

    run(story)


def test_closed_shard_answers_nothing(run: Any) -> None:
    async def story(store: Store) -> None:
        await store.put(LEFT)
        head = queries.HeadObject(bucket=BUCKET, key=LEFT)
        assert (await store.meta.read_group(GroupId(1), head, deadline=1e9)).object is not None
        store.split()
        for _ in range(2):
            with pytest.raises(WrongShard):
                await store.meta.read_group(GroupId(1), head, deadline=1e9)
        with pytest.raises(WrongShard):
            await store.meta.shard(
                GroupId(1), DeleteObject(bucket=BUCKET, key=LEFT, bucket_epoch=1 << 40), deadline=1e9
            )

    run(story)


def test_inline_bytes_stay_apart_when_both_parents_gave_them_the_same_ids(run: Any) -> None:
    async def story(store: Store) -> None:
        store.split()
        bodies = {key: await store.put(key) for key in (LEFT, RIGHT)}
        assert len(set(store.site.rows("SELECT id FROM inline_data"))) == 1
        store.merge()
        bodies["new"] = await store.put("new")
        assert {key: await store.get(key) for key in bodies} == bodies
        await store.collect()

    run(story)


def test_request_with_a_key_takes_effect_once_across_a_split_and_a_merge(run: Any) -> None:
    async def story(store: Store) -> None:
        async def send(key: str) -> None:
            command = PutObject(bucket=BUCKET, key=key, bucket_epoch=1 << 40, size=1, etag="e", inline=b"x")
            await store.meta.keyed(command, once=Once(key=key.encode(), request=b"r"), deadline=store.site.soon())

        await send(LEFT)
        store.split()
        await send(RIGHT)
        for step in (lambda: None, store.merge):
            step()
            for key in (LEFT, RIGHT):
                with pytest.raises(Conflict, match=ANSWERED):
                    await send(key)

    run(story)


def test_follower_of_the_feed_misses_nothing_in_a_split_and_a_merge(run: Any) -> None:
    async def unheard(store: Store) -> set[str]:
        found = set()
        for group, kept in zip(store.site.shards, await store.ask_all(GetCursor(bucket="", name="hook")), strict=True):
            query = queries.ChangesPage(after=(cursors.decode_feed_position(kept.value) or (LogIndex(0),))[0])
            found |= {one.key for one in (await store.meta.read_group(group, query, deadline=1e9)).changes}
        return found

    async def story(store: Store) -> None:
        await store.put("heard")
        place = cursors.encode_feed_position(store.meta.position(GroupId(1)), store.site.stamp)
        store.site.apply(GroupId(1), SetCursor(bucket="", name="hook", value=place))
        await store.put(LEFT), await store.put(RIGHT)
        store.split()
        assert await unheard(store) == {LEFT, RIGHT}
        for _ in range(3):
            await store.put("b")
        place = cursors.encode_feed_position(store.meta.position(GroupId(2)), store.site.stamp)
        store.site.apply(GroupId(2), SetCursor(bucket="", name="hook", value=place))
        store.merge()
        assert await unheard(store) - {LEFT, "b"} == {RIGHT}

    run(story)


def test_page_of_a_region_s_feed_does_not_end_between_entries_of_one_position(run: Any) -> None:
    async def story(store: Store) -> None:
        share = ShareBucket(bucket=BUCKET, created=Stamp(1), identity=1, own=RegionId(1), peers=(RegionId(2),))
        store.site.apply(GroupId(1), share)
        store.split()
        for number in range(4):
            await asyncio.sleep(1)
            for group, key in zip(store.site.shards, (LEFT, RIGHT), strict=True):
                put = PutObject(bucket=BUCKET, key=f"{key}{number}", bucket_epoch=1 << 40, size=1, etag="", inline=b"x")
                store.site.apply(group, put)
        assert len(set(store.site.rows("SELECT changed FROM entries"))) == 4
        store.merge()
        after, keys = Stamp(0), []
        with patch("dwd.meta.core.shard.replication.read.STEP_ROWS", 3):
            while (page := (await store.ask_all(FeedPage(bucket=BUCKET, region=RegionId(2), after=after)))[0]).parcels:
                after, keys = page.until, keys + [parcel.entry.slot.key for parcel in page.parcels]
        assert len(set(keys)) == 8

    run(story)


def test_bucket_that_is_half_forgotten_at_a_split_leaves_no_sums_behind(run: Any) -> None:
    async def story(store: Store) -> None:
        share = ShareBucket(bucket=BUCKET, created=Stamp(1), identity=1, own=RegionId(1), peers=(RegionId(2),))
        store.site.apply(GroupId(1), share)
        await store.put(LEFT), await store.put(LEFT + "2")
        await store.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=store.site.soon())
        await store.put(LEFT), await store.put(LEFT + "2")
        forget = ForgetBucket(bucket=BUCKET, created=share.created)
        with patch("dwd.meta.core.shard.replication.bucket_setup.STEP_ROWS", 1):
            store.site.apply(GroupId(1), forget)
        store.split(b"other\0")
        reshaping.trim(store.site)
        for group in store.site.shards:
            store.site.apply(group, forget)
        assert store.site.rows("SELECT * FROM leaves") == store.site.rows("SELECT * FROM shares") == []

    run(story)


@pytest.mark.parametrize("size", [10, *SIZES.values()], ids=["inline", *SIZES])
def test_history_keeps_each_change_and_its_bytes_through_a_split_and_a_merge(run: Any, size: int) -> None:
    async def story(store: Store) -> None:
        async def changes() -> list[tuple[str, int]]:
            holds = [row for answer in await store.ask_all(GetHolds()) for row in answer.holds]
            pages = await store.ask_all(HistoryPage(hold="h/1", after=holds[0].since, through=Stamp(1 << 62)))
            images = sorted((one for page in pages for one in page.images), key=lambda one: one.stamp)
            for one in images:
                blocks = one.blocks
                if one.manifest:
                    query = queries.GetBlocks(bucket=BUCKET, key=one.key, manifest=one.manifest, offset=0, length=size)
                    blocks = (await store.meta.read(query, deadline=store.site.soon())).blocks
                given_up = {block for (block,) in store.site.rows("SELECT block FROM gc")}
                assert one.inline or {placed.owned.stored.block for placed in blocks} - given_up
            return [(one.key, one.content.size) for one in images]

        store.site.apply(GroupId(1), SetHold(hold="h/1", bytes_max=1 << 30))
        await store.put(LEFT, size), await store.copy(LEFT, RIGHT), await store.put(LEFT, 1)
        expected = [(LEFT, size), (RIGHT, size), (LEFT, 1), (RIGHT, 2), (LEFT, 3)]
        store.split()
        assert await changes() == expected[:3]
        await store.put(RIGHT, 2), await store.put(LEFT, 3)
        reshaping.trim(store.site)
        await collect_garbage(store.site)
        assert await changes() == expected
        store.merge()
        assert await changes() == expected
        store.site.apply(next(iter(store.site.shards)), ReleaseHold(hold="h/1"))
        await store.collect()
        assert not store.site.shelf.held

    run(story)


@pytest.mark.parametrize("source", ["goes", "stays"])
def test_merge_keeps_the_blocks_of_a_manifest_that_only_the_left_history_shares(run: Any, source: str) -> None:
    async def story(store: Store) -> None:
        body = await store.put(RIGHT, SIZES["a manifest"])
        blocks = set(store.site.shelf.held)
        store.site.apply(GroupId(1), SetHold(hold="h/1", bytes_max=1 << 30))
        await store.copy(RIGHT, LEFT), await store.delete(LEFT)
        if source == "goes":
            await store.delete(RIGHT)
        store.split()
        store.merge()
        await reshaping.references(store.site)  # ends the claims
        await collect_garbage(store.site)
        assert {block for (block,) in store.site.rows("SELECT block FROM blocks")} == blocks
        store.site.apply(next(iter(store.site.shards)), ReleaseHold(hold="h/1"))
        await store.collect()
        assert await store.get(RIGHT) == body if source == "stays" else not store.site.shelf.held

    run(story)


@pytest.mark.parametrize("size", ["one block", "a manifest"])
@pytest.mark.parametrize("owner", [LEFT, RIGHT])
def test_merge_ends_when_only_the_owner_of_a_block_has_let_its_history_go(run: Any, owner: str, size: str) -> None:
    async def story(store: Store) -> None:
        store.site.apply(GroupId(1), SetHold(hold="h/1", bytes_max=1 << 30))
        await store.put(owner, SIZES[size]), await store.delete(owner)
        store.split()
        reshaping.trim(store.site)
        store.site.apply(store.meta.view.group_of(BUCKET, owner), ReleaseHold(hold="h/1"))
        store.merge()
        store.site.apply(next(iter(store.site.shards)), ReleaseHold(hold="h/1"))
        await store.collect()
        assert (store.site.shelf.held, store.site.rows("SELECT name FROM foreign_names WHERE refs")) == ({}, [])

    run(story)


def test_history_counts_as_lost_when_a_change_names_a_block_that_the_sibling_has_let_go(run: Any) -> None:
    async def story(store: Store) -> None:
        await store.put(RIGHT, SIZES["one block"])
        store.site.apply(GroupId(1), SetHold(hold="h/1", bytes_max=1 << 30))
        since = (await store.ask_all(GetHolds()))[0].holds[0].since
        await store.copy(RIGHT, LEFT), await store.delete(LEFT), await store.delete(RIGHT)
        store.split()
        reshaping.trim(store.site)
        store.site.apply(store.meta.view.group_of(BUCKET, RIGHT), ReleaseHold(hold="h/1"))
        parts: Any = SimpleNamespace(meta=store.meta, deadline=store.site.soon)
        hold = Hold(parts, "h/1", store.meta.shards())
        with pytest.raises(Conflict, match=HISTORY_LOST):
            await hold.read_changes(hold.shards, since, Stamp(1 << 62), 1 << 20)

    run(story)


def test_hold_breaks_in_a_merge_when_one_parent_lacks_it(run: Any) -> None:
    async def story(store: Store) -> None:
        store.split()
        store.site.apply(next(iter(store.site.shards)), SetHold(hold="h/1", bucket=BUCKET, bytes_max=1 << 20))
        store.merge()
        assert [row.broken for answer in await store.ask_all(GetHolds()) for row in answer.holds] == [True]

    run(story)


def test_hold_loses_its_changes_when_the_active_version_is_older(run: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in ("split", "merge"):
        monkeypatch.setattr(f"dwd.meta.core.shard.resharding.{module}.INHERITED_VERSION", NEWEST + 1)

    async def story(store: Store) -> None:
        store.site.apply(GroupId(1), SetHold(hold="h/1", bytes_max=1 << 20))
        await store.put(LEFT, 200), await store.put(LEFT, 200)
        store.split()
        assert [row.broken for answer in await store.ask_all(GetHolds()) for row in answer.holds] == [True, True]
        store.merge()
        assert [answer.holds for answer in await store.ask_all(GetHolds())] == [()]
        await store.collect()
        assert len(store.site.shelf.held) == 1

    run(story)


def test_quota_leaves_as_much_room_right_after_a_split(run: Any) -> None:
    async def story(store: Store) -> None:
        quota = SetQuota(holder=Holder.USER, name=USER.user, quota=Quota(bytes=0, objects=3))
        await store.meta.control(quota, deadline=store.site.soon())
        await store.put(LEFT), await store.put(RIGHT)
        await asyncio.sleep(2)
        await store.put(LEFT)
        store.split()
        await store.put("d/b")
        with pytest.raises(PermissionDenied):
            await store.put("d/c")
        with pytest.raises(NotFound):
            await store.get("d/c")

    run(story)


def test_mirror_has_what_was_written_after_it_caught_up(tmp_path: Path) -> None:
    group = Group(tmp_path)
    put = partial(PutObject, bucket=BUCKET, bucket_epoch=1, size=16_000, etag="e", inline=bytes(16_000))
    for number in range(PAGES_A_STEP // 3):
        group.send(put(key=f"k{number}"))
    mirrors, child = group.machine.mirrors, GroupId(2)
    assert [mirrors.copy_next_pages([child]) for _ in range(2)] == [False, True]
    group.send(put(key="k0", etag="other")), group.send(put(key="new"))
    group.machine.checkpoint(), group.machine.rest()
    assert mirrors.copy_next_pages([child]), "it did not begin anew"
    assert content_hash(mirrors.finish(child)) == content_hash(group.machine.live.path)
    group.close()


def test_every_event_is_queued_once_at_every_step_of_a_split_and_a_merge(run: Any) -> None:
    async def story(store: Store) -> None:
        async def queued() -> list[str]:
            heads = await store.ask_all(PeekQueue(bucket=BUCKET, webhook="hook", limit=100))
            return sorted(event.key for head in heads for event in head.events)

        rules = encode_rules([Rule(rule_id="all", form="", webhook="hook", events=("s3:ObjectCreated:*",))])
        await store.objects.set_document(USER, BUCKET, "notification", rules, deadline=store.site.soon())
        for key in (LEFT, RIGHT):
            await store.put(key)
        store.split()
        for key in (LEFT, RIGHT):
            await store.put(key)
        for _ in store.trim_steps():
            assert await queued() == [LEFT, LEFT, RIGHT, RIGHT]
        store.merge()
        await store.put(RIGHT)
        assert await queued() == [LEFT, LEFT, RIGHT, RIGHT, RIGHT]
        size = f"length(bucket) + length(webhook) + length(key) + length(details) + {ROW_OVERHEAD_BYTES}"
        sums = store.site.rows(f"SELECT count(*), sum({size}) FROM outbox")
        assert store.site.rows("SELECT events, bytes FROM outbox_queues") == sums

    run(story)


def test_every_table_of_a_shard_has_its_rule(tmp_path: Path) -> None:
    group = Group(tmp_path)
    for version in range(OLDEST + 1, NEWEST + 1):
        group.send(SetVersion(version=version))
    tables = {name for (name,) in group.sql("SELECT name FROM sqlite_schema WHERE type = 'table'")} - LOCAL_TABLES
    keyed = {name for name in tables if group.sql("SELECT 1 FROM pragma_table_info(?) WHERE name = 'key'", name)}
    group.close()
    assert sorted([*merge.DISJOINT, *merge.COMBINED, *merge.EMPTIED, *merge.BY_HAND]) == sorted(tables)
    follow_others = {"members", "foreign_names", "history", "answered", "old_versions"}
    stages = (*trim.STAGES, *(getattr(stage, "first", None) for stage in trim.STAGES))
    assert keyed - follow_others <= {getattr(stage, "table", "") for stage in stages}


def test_foreign_blocks_are_looked_for_in_every_answer_that_has_blocks() -> None:
    def parts(hint: Any) -> Iterator[type[Any]]:
        if dataclasses.is_dataclass(hint):
            yield typing.cast("type[Any]", hint)
        for inner in typing.get_args(hint):
            yield from parts(inner)

    def leads_to_blocks(kind: type[Any]) -> bool:
        hints = typing.get_type_hints(kind).items()
        ways = [name for name, hint in hints if any(one is PlacedBlock or leads_to_blocks(one) for one in parts(hint))]
        assert ways == ([foreign_blocks.WAYS[kind]] if kind in foreign_blocks.WAYS else []), kind
        return bool(ways)

    without = {"ClaimedAnswer": ClaimedAnswer, "FeedAnswer": codec.reply_type_of(FeedPage)}  # its parcels have none
    answers = {codec.reply_type_of(query) for query in codec._QUERIES} - set(without.values())
    assert sum(map(leads_to_blocks, answers)) == 6


def test_a_child_replaces_no_block_of_its_sibling(run: Any) -> None:
    async def story(store: Store) -> None:
        await store.put(LEFT, SIZES["one block"])
        found = await store.meta.read(queries.GetObject(bucket=BUCKET, key=LEFT), deadline=store.site.soon())
        old = found.blocks[0].owned.stored
        store.split()
        command = ReplaceBlock(old=old, new=dataclasses.replace(old, block=BlockId(old.block[:8] + bytes(8))))
        with pytest.raises(NotFound):
            await store.meta.shard(store.meta.view.group_of(BUCKET, RIGHT), command, deadline=store.site.soon())
        assert store.site.rows("SELECT block FROM gc") == []

    run(story)
