"""The trash on real metadata, seen through the object service."""

import asyncio
import json
from contextlib import suppress
from dataclasses import replace
from unittest.mock import patch

import pytest

from dwd.base.errors import AlreadyExists, Conflict, NotFound, PermissionDenied, Unavailable
from dwd.base.units import DAY_MS
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.base.writers import LIFECYCLE_RULE, UNKNOWN, Writer
from dwd.meta.core.control.commands import CreateUser, DeleteUser, Holder, Quota, SetQuota, SetSetting
from dwd.meta.core.control.iam.entities import STS_USER
from dwd.meta.core.shard.changelog.commands import ReleaseHold, ScanVersions, SetHold
from dwd.meta.core.shard.commands import Expired, ExpireVersions, Precondition
from dwd.meta.core.shard.queries import ListVersions
from dwd.meta.core.shard.trash import thinning
from dwd.meta.core.shard.trash.commands import Cause, DropTrash, ListTrash
from dwd.meta.trash.buckets import list_deleted_buckets
from dwd.meta.trash.client import Trash
from dwd.meta.trash.expiry import TrashExpiry
from dwd.objects.access.owner_grant import is_created_only
from dwd.objects.bodies import GivenBody
from dwd.objects.context import version_id
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.restore_plan import Outcome, Scope, preview
from dwd.objects.restore_steps import apply_step
from dwd.objects.trash import keep_deleted_buckets, restore_bucket, restore_entry
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.regions import USER
from tests.support.meta.one_bucket import BUCKET, LEFT, RIGHT, SIZES, Store, run_story
from tests.support.regions.outdated_disks import SETTLE_SECONDS, in_two_regions, make_strong

THIEF = replace(USER, access_key="leaked")
ALL_SIZES = (10, *SIZES.values())


def story(test):
    def run(tmp_path):
        run_story(tmp_path, test)

    return run


def trash(store):
    return Trash(store.meta, store.site.clock)


async def entries(store, **options):
    query = ListTrash(bucket=BUCKET, created=store.meta.view.bucket(BUCKET).created, **options)
    return [entry async for entry in trash(store).each(query)]


async def restore(store, entry, **options):
    row = store.meta.view.bucket(BUCKET)
    await restore_entry(store.site.context, row, entry, Writer("admin"), deadline=store.site.soon(), **options)


async def versions(store):
    return (await store.meta.list_versions(ListVersions(bucket=BUCKET), deadline=store.site.soon())).versions


async def configure(store, name, value):
    await store.meta.control(SetSetting(name=name, value=value), deadline=store.site.soon())


async def put_and_delete(store, *prefixes):
    bodies = {f"{start}{size}": await store.put(f"{start}{size}", size) for start in prefixes for size in ALL_SIZES}
    for key in bodies:
        await store.delete(key)
    return bodies


async def assert_all_return(store, bodies):
    blocks = set(store.site.shelf.held)
    for entry in await entries(store):
        await restore(store, entry)
    assert {key: await store.get(key) for key in bodies} == bodies
    assert set(store.site.shelf.held) == blocks


async def assert_no_data(store):
    await store.collect()
    assert not store.site.rows("SELECT 1 FROM blocks UNION SELECT 1 FROM inline_data UNION SELECT 1 FROM trash_totals")


async def expire_after(store, days):
    clock = store.site.clock
    with patch.object(type(clock), "unix_ms", return_value=clock.unix_ms() + days * DAY_MS):
        for _ in range(2):
            await TrashExpiry(store.meta, clock).expire(list(store.site.shards))


@story
async def test_deleted_objects_are_invisible_and_return_without_new_blocks(store):
    bodies = await put_and_delete(store, "k")
    await store.collect()
    assert not await versions(store)
    assert not (await store.ask_all(ScanVersions(bucket=BUCKET)))[0].images
    await assert_all_return(store, bodies)
    first, *_ = await entries(store)
    with pytest.raises(Conflict):
        await restore(store, first)
    assert await trash(store).purge(DropTrash()) == len(bodies)
    with pytest.raises(NotFound):
        await restore(store, first)
    await store.collect()
    assert {key: await store.get(key) for key in bodies} == bodies


@story
async def test_every_kind_of_removal_names_its_remover(store):
    objects, soon = store.objects, store.site.soon
    for key in "abcde":
        await store.put(key)
    expired = Expired(key="c", version=NULL_VERSION, seen=(await versions(store))[2].changed, newer=0)
    await objects.delete(THIEF, BUCKET, "a", deadline=soon())
    await objects.put(THIEF, BUCKET, "b", GivenBody(b""), headers=ObjectHeaders(), deadline=soon())
    epoch = store.meta.view.bucket(BUCKET).epoch
    command = ExpireVersions(bucket=BUCKET, bucket_epoch=epoch, versioning=Versioning.OFF, versions=(expired,))
    await store.meta.shard(SHARD, command, deadline=soon())
    await objects.set_versioning(USER, BUCKET, Versioning.SUSPENDED, deadline=soon())
    await objects.delete(THIEF, BUCKET, "d", deadline=soon())
    await objects.delete_version(THIEF, BUCKET, "e", "null", deadline=soon())
    thief = Writer(THIEF.user, "leaked")
    assert [(entry.cause, entry.removed_by) for entry in await entries(store)] == [
        (Cause.DELETE, thief),
        (Cause.OVERWRITE, thief),
        (Cause.LIFECYCLE, LIFECYCLE_RULE),
        (Cause.DELETE, thief),
        (Cause.DELETE, thief),
    ]


@story
async def test_all_versions_of_a_key_return_under_their_own_ids(store):
    objects, soon = store.objects, store.site.soon
    await objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
    written = [await objects.delete(USER, BUCKET, "k", deadline=soon())]
    for size in range(33):
        body = GivenBody(bytes(size))
        written.append(await objects.put(USER, BUCKET, "k", body, headers=ObjectHeaders(), deadline=soon()))
    before = [replace(row, changed=0) for row in await versions(store)]
    for version in written:
        await objects.delete_version(THIEF, BUCKET, "k", version.version, deadline=soon())
    for entry in await entries(store, limit=5):
        await restore(store, entry, in_place=True)
    assert [replace(row, changed=0) for row in await versions(store)] == before
    with pytest.raises(Conflict):
        await restore(store, entry, in_place=True)


@story
async def test_quota_ignores_the_trash_and_binds_a_restore(store):
    quota = SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=200))
    await store.meta.control(quota, deadline=store.site.soon())
    await store.put("a", 200)
    await store.delete("a")
    await store.put("b", 200)
    with pytest.raises(PermissionDenied):
        await restore(store, (await entries(store))[0])


@story
async def test_overwriting_again_keeps_the_state_before_a_writers_first_change(store):
    good = [await store.put("k") for _ in range(20)][-1]
    for _ in range(45):
        await store.objects.put(
            THIEF, BUCKET, "k", GivenBody(b"x"), headers=ObjectHeaders(), deadline=store.site.soon()
        )
    states = await entries(store)
    assert len(states) < 32
    await restore(store, [entry for entry in states if entry.access_key == "leaked"][-1], precondition=Precondition())
    assert await store.get("k") == good
    await store.collect()


@pytest.mark.parametrize("writers", [1, 3, 500])
def test_burst_keeps_the_state_before_it_among_a_bounded_number(writers):
    kept, burst = [], 10 * DAY_MS
    for number, time in enumerate((*range(0, burst, DAY_MS), *range(burst, burst + 1_000))):
        kept.append((time, number % writers))
        surplus = thinning.choose_surplus(kept) if thinning.is_due(len(kept)) else ()
        kept = [state for index, state in enumerate(kept) if index not in surplus]
        assert len(kept) < 96
    assert burst in dict(kept)


@story
async def test_entries_are_listed_once_and_keep_their_data_through_a_split_and_a_merge(store):
    bodies = await put_and_delete(store, LEFT, RIGHT)
    bodies["z"] = await store.put("a", 200)
    await store.copy("a", "z")
    await store.delete("a"), await store.delete("z")
    await trash(store).purge(DropTrash(bucket=BUCKET, prefix="a", exact=True))
    totals = await trash(store).totals("")
    store.split()
    for _ in range(2):
        assert [entry.object.key for entry in await entries(store, limit=2)] == sorted(bodies)
        assert [entry.object.key for entry in await entries(store, limit=2, by_time=True)] == [*reversed(bodies)]
        assert await trash(store).totals("") == totals
        await store.collect()
    store.merge()
    assert await trash(store).totals("") == totals
    await assert_all_return(store, bodies)
    await store.collect()


@story
async def test_trash_and_changelog_each_keep_what_the_other_releases(store):
    for holds_longer in (False, True):
        store.site.apply(SHARD, SetHold(hold="h", bucket="", prefix="", bytes_max=1 << 30))
        bodies = await put_and_delete(store, "k")
        if holds_longer:
            data = store.site.rows("SELECT id FROM inline_data UNION SELECT block FROM blocks")
            await trash(store).purge(DropTrash())
            assert store.site.rows("SELECT id FROM inline_data UNION SELECT block FROM blocks") == data
        store.site.apply(SHARD, ReleaseHold(hold="h"))
        if not holds_longer:
            await assert_all_return(store, bodies)
            await trash(store).purge(DropTrash())
    await assert_no_data(store)


@story
async def test_eviction_takes_the_oldest_and_counts_shared_data_once(store):
    await store.put("z", 200), await store.copy("z", "m"), await store.put("a", 200)
    held = []
    for key in "zma":
        await store.delete(key)
        held += [total.block_bytes for total in await trash(store).totals("")]
    assert held == [0, 200, 400]
    newest, middle, _ = await entries(store)
    receipt = await store.meta.shard(SHARD, DropTrash(bytes_max=1), deadline=store.site.soon())
    assert (receipt.count, receipt.size, receipt.more, await entries(store)) == (2, 200, True, [newest])
    assert (await trash(store).read_reach(BUCKET, store.meta.view.bucket(BUCKET).created)).last_loss == middle.removed
    await restore(store, newest)
    assert (await trash(store).totals(""))[0].block_bytes == 0


@story
async def test_entries_expire_and_a_bucket_under_a_framework_must_ask(store):
    await put_and_delete(store, "k")
    await expire_after(store, 6)
    assert len(await entries(store)) == len(ALL_SIZES)
    await expire_after(store, 8)
    await configure(store, f"compliance.hipaa@bucket/{BUCKET}", "on")
    await store.put("k"), await store.delete("k")
    await assert_no_data(store)
    await configure(store, f"trash.period@bucket/{BUCKET}", "30d")
    await store.put("k"), await store.delete("k")
    await expire_after(store, 8)
    assert len(await entries(store)) == 1


@story
async def test_deleted_bucket_returns_with_its_key_and_settings_and_a_namesake_sees_nothing(store):
    objects, soon, context, view = store.objects, store.site.soon, store.site.context, store.meta.view
    keep_deleted_buckets(context)
    await objects.set_bucket_at_rest(USER, BUCKET, encryption=Encryption(mode=EncryptionMode.CLUSTER), deadline=soon())
    await configure(store, f"trash.period@bucket/{BUCKET}", "30d")
    bodies = await put_and_delete(store, "k")
    await objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
    row, documents = view.bucket(BUCKET), view.documents(BUCKET)
    await objects.delete_bucket(THIEF, BUCKET, deadline=soon())
    await expire_after(store, 8)
    await objects.create_bucket(USER, BUCKET, deadline=soon())
    (deleted,) = await list_deleted_buckets(view, BUCKET)
    assert (deleted.access_key, await entries(store)) == ("leaked", [])
    with pytest.raises(AlreadyExists):
        await restore_bucket(context, deleted, deadline=soon())
    await objects.delete_bucket(USER, BUCKET, deadline=soon())
    with (
        patch.object(store.meta, "set_bucket_document", side_effect=Unavailable("a.b", "")),
        pytest.raises(Unavailable),
    ):
        await restore_bucket(context, deleted, deadline=soon())
    back = await restore_bucket(context, (await list_deleted_buckets(view, BUCKET))[0], deadline=soon())
    assert (replace(back, epoch=row.epoch, sealed_key=row.sealed_key), view.documents(BUCKET)) == (row, documents)
    assert (trash(store).seconds(BUCKET), view.records("trash.")) == (30 * 86_400, ())
    await assert_all_return(store, bodies)


@story
async def test_restored_bucket_gives_nothing_to_the_namesake_of_a_deleted_user(store):
    objects, soon, meta = store.objects, store.site.soon, store.meta
    keep_deleted_buckets(store.site.context)
    await objects.delete_bucket(USER, BUCKET, deadline=soon())
    for name in ("leaver", "stayer"):
        await meta.control(CreateUser(name=name), deadline=soon())
    await objects.create_bucket(replace(USER, user="leaver"), BUCKET, deadline=soon())
    users = [f"arn:aws:iam::000000000000:user/{name}" for name in ("leaver", "stayer")]
    grant = {"Effect": "Allow", "Principal": {"AWS": users}, "Action": "s3:*", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [grant]}).encode()
    await meta.set_bucket_document(BUCKET, "policy", policy, fenced=False, deadline=soon())
    await store.put("k"), await store.delete("k")
    await objects.delete_bucket(USER, BUCKET, deadline=soon())
    for command in (DeleteUser(name="leaver"), CreateUser(name="leaver")):
        await meta.control(command, deadline=soon())
    row = await restore_bucket(store.site.context, (await list_deleted_buckets(meta.view, BUCKET))[0], deadline=soon())
    policy = meta.view.documents(BUCKET)["policy"].decode()
    assert (row.owner, [f'"{user}"' in policy for user in users]) == (STS_USER, [False, True])


@story
async def test_restored_bucket_is_no_grant_to_its_creator_even_if_the_restore_is_interrupted(store):
    objects, soon, meta, context = store.objects, store.site.soon, store.meta, store.site.context
    keep_deleted_buckets(context)
    await objects.delete_bucket(USER, BUCKET, deadline=soon())
    await meta.control(CreateUser(name="ann"), deadline=soon())
    await objects.create_bucket(replace(USER, user="ann", admin=False), BUCKET, deadline=soon())
    await store.put("k"), await store.delete("k")
    await objects.delete_bucket(USER, BUCKET, deadline=soon())
    with patch.object(meta, "set_bucket_document", side_effect=Unavailable("a.b", "")), suppress(Unavailable):
        await restore_bucket(context, (await list_deleted_buckets(meta.view, BUCKET))[0], deadline=soon())
    assert is_created_only("ann", meta.view.documents(BUCKET))


@story
async def test_deleted_bucket_returns_with_settings_too_large_for_one_command(store):
    keep_deleted_buckets(store.site.context)
    meta, soon, documents = store.meta, store.site.soon, {kind: bytes(200_000) for kind in ("a", "b", "c")}
    for kind, document in documents.items():
        await meta.set_bucket_document(BUCKET, kind, document, fenced=False, deadline=soon())
    await put_and_delete(store, LEFT)
    await store.objects.delete_bucket(USER, BUCKET, deadline=soon())
    await restore_bucket(store.site.context, (await list_deleted_buckets(meta.view, BUCKET))[0], deadline=soon())
    assert documents.items() <= meta.view.documents(BUCKET).items()


@story
async def test_trash_stays_when_expiry_sees_its_bucket_gone_before_the_cache_of_records_is_cleared(store):
    keep_deleted_buckets(store.site.context)
    await put_and_delete(store, "k")
    await store.objects.delete_bucket(USER, BUCKET, deadline=store.site.soon())
    with patch.object(store.meta.view._single_records, "get", return_value=None):
        await expire_after(store, 0)
    assert sum(total.entries for total in await trash(store).totals(BUCKET)) == len(ALL_SIZES)


@story
async def test_key_of_a_deleted_bucket_goes_with_its_last_entry(store):
    keep_deleted_buckets(store.site.context)
    await put_and_delete(store, "k")
    await store.objects.delete_bucket(USER, BUCKET, deadline=store.site.soon())
    assert store.meta.view.records("trash.")
    await expire_after(store, 8)
    assert not store.meta.view.records("trash.")
    await assert_no_data(store)


@pytest.mark.slow
@in_two_regions
async def test_each_region_keeps_its_own_trash_and_a_restore_reaches_the_other(eu, us, net):
    here, there = Store(eu), Store(us)
    for key in ("eventual", "strong"):
        if key == "strong":
            await make_strong(eu)
        body = await here.put(key, 200)
        await asyncio.sleep(SETTLE_SECONDS)
        await here.delete(key)
        await asyncio.sleep(SETTLE_SECONDS)
        assert [entry.user for entry in await entries(here, prefix=key)] == [USER.user]
        await trash(here).purge(DropTrash())
        (entry,) = await entries(there, prefix=key)
        assert entry.removed_by == UNKNOWN
        await restore(there, entry)
        await asyncio.sleep(SETTLE_SECONDS)
        assert await here.get(key) == body


@pytest.mark.slow
@in_two_regions
async def test_restored_bucket_reaches_the_other_region(eu, us, net):
    keep_deleted_buckets(eu.context)
    bodies = await put_and_delete(Store(eu), "k")
    await asyncio.sleep(SETTLE_SECONDS)
    await eu.objects.delete_bucket(USER, BUCKET, deadline=eu.soon())
    await restore_bucket(eu.context, (await list_deleted_buckets(eu.meta.view, BUCKET))[0], deadline=eu.soon())
    await assert_all_return(Store(eu), bodies)
    await asyncio.sleep(4 * SETTLE_SECONDS)
    assert {key: await Store(us).get(key) for key in bodies} == bodies


@pytest.mark.slow
@in_two_regions
async def test_refused_restore_in_a_strong_bucket_does_not_count_as_done(eu, us, net):
    store = Store(eu)
    await make_strong(eu)
    body, _ = await store.put("k"), await store.put("k")
    row, outcomes = eu.meta.view.bucket(BUCKET), []
    for replaces in (False, False, True):
        (step,), _ = await preview(
            eu.meta, eu.context.clock, Scope(bucket=BUCKET, created=row.created, replaces=replaces)
        )
        assert not step.entry.restored
        stale = step._replace(as_latest=True, latest=step.latest if replaces else None)
        outcomes.append(await apply_step(eu.context, row, UNKNOWN, stale))
    assert outcomes == [Outcome.KEY_EXISTS, Outcome.KEY_EXISTS, Outcome.RESTORED]
    await trash(store).purge(DropTrash())
    assert await store.get("k") == await Store(us).get("k") == body


@pytest.mark.slow
@in_two_regions
async def test_versions_restored_in_place_reach_the_other_region(eu, us, net):
    here, there = Store(eu), Store(us)
    keep_deleted_buckets(eu.context), keep_deleted_buckets(us.context)
    await eu.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=eu.soon())
    body = [await here.put("k", size) for size in (10, 200)][-1]
    rows = await versions(here)
    for deleted_seconds in (None, 0, 2 * SETTLE_SECONDS):
        for row in rows:
            await eu.objects.delete_version(USER, BUCKET, "k", version_id(row), deadline=eu.soon())
        await asyncio.sleep(SETTLE_SECONDS)
        if deleted_seconds is not None:
            await eu.objects.delete_bucket(USER, BUCKET, deadline=eu.soon())
            await asyncio.sleep(deleted_seconds)
            await restore_bucket(eu.context, (await list_deleted_buckets(eu.meta.view, BUCKET))[0], deadline=eu.soon())
        for entry in await entries(here):
            if not entry.restored:
                await restore(here, entry, in_place=True)
        await asyncio.sleep(3 * SETTLE_SECONDS)
        for store in (here, there):
            assert [row.version for row in await versions(store)] == [row.version for row in rows], deleted_seconds
            assert await store.get("k") == body


@story
async def test_leftover_grant_does_not_pass_to_a_user_created_while_the_bucket_was_deleted(store):
    soon, meta, user = store.site.soon, store.meta, "arn:aws:iam::000000000000:user/late"
    keep_deleted_buckets(store.site.context)
    grant = {"Effect": "Allow", "Principal": {"AWS": user}, "Action": "s3:*", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [grant]}).encode()
    await store.put("k"), await store.delete("k")
    await meta.set_bucket_document(BUCKET, "policy", policy, fenced=False, deadline=soon())
    await meta.delete_bucket(BUCKET, deadline=soon())
    await meta.control(CreateUser(name="late"), deadline=soon())
    await restore_bucket(store.site.context, (await list_deleted_buckets(meta.view, BUCKET))[0], deadline=soon())
    assert user not in meta.view.documents(BUCKET)["policy"].decode()
