"""Blocks that an undo shares between versions take the warmest storage class of those versions."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from dwd.base.units import DAY_MS, format_instant
from dwd.base.versions import Versioning
from dwd.features.backup.restore.sources import Sources
from dwd.features.undo.job import UndoKind
from dwd.meta.core.control.events.commands import ListEvents
from dwd.meta.core.shard.commands import Drain, DueRestores, Moved, MoveVersions
from dwd.meta.core.shard.queries import BucketBlocks, ListVersions
from dwd.meta.core.shard.shared_versions import COLDER
from dwd.objects.bodies import GivenBody
from dwd.objects.core.headers import DEFAULT, decode_headers, encode_headers
from dwd.objects.core.lifecycle_actions import CHEAPER
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Filter, Move, Rule, Rules, When, encode_rules
from dwd.objects.lifecycle.restores import RestoreWorker
from dwd.objects.lifecycle.worker import LifecycleWorker
from dwd.objects.restore import build_restore_command
from dwd.objects.values import CompletedPart, CopySource
from tests.support.fakes.meta_nodes import CLOCK, SHARD, soon
from tests.support.fakes.regions import later
from tests.support.fakes.solo_job import SoloJob
from tests.support.fakes.tier_node import ADMIN, finish, tier_node

pytestmark = pytest.mark.slow
BODY = bytes(range(256)) * 200


@pytest.fixture(params=["blocks", "manifest"])
async def site(tmp_path, request):
    async with tier_node(tmp_path) as tier:
        objects, where = tier.service, (ADMIN, "bkt", "k")
        await objects.set_versioning(ADMIN, "bkt", Versioning.ENABLED, deadline=soon())
        if request.param == "blocks":
            info = await objects.put(*where, GivenBody(BODY), headers=DEFAULT, deadline=soon())
        else:
            upload = (
                await objects.create_upload(*where, headers=DEFAULT, checksum_kind=None, deadline=soon())
            ).upload_id
            part = await objects.put_part(*where, upload, 1, GivenBody(BODY), deadline=soon())
            info = await objects.complete_upload(
                *where, upload, (CompletedPart(number=1, etag=part.etag),), deadline=soon()
            )
        yield SimpleNamespace(tier=tier, meta=tier.node.meta, objects=objects, first=info.version)


async def delete_and_undo(site):
    async def no_senders(*_):
        return ()

    await later()
    arguments = {"bucket": "bkt", "since": format_instant(CLOCK.unix_ms()), "no_backup": "true"}
    await site.objects.delete(ADMIN, "bkt", "k", deadline=soon())
    dr = SimpleNamespace(meta=site.meta, clock=CLOCK, objects=site.tier.node.context, deadline=lambda *_: soon())
    dr.jobs = SimpleNamespace(live=tuple)
    kind = UndoKind(Sources(dr), no_senders)
    job = SoloJob(await kind.plan(arguments, force=False), arguments)
    job.shard, job.wait = lambda _, command: send(site, command), lambda _: later()
    for step in range(len(job.plan.steps)):
        job.step = step
        await kind.run(job)


async def send(site, command):
    return await site.meta.shard(SHARD, command, deadline=soon())


async def read_row(site, position, key="k"):
    return (await site.meta.list_versions(ListVersions(bucket="bkt", prefix=key), deadline=soon())).versions[position]


async def move(site, position, storage_class="GLACIER", key="k"):
    row, epoch = await read_row(site, position, key), site.meta.view.bucket("bkt").epoch
    headers = encode_headers(replace(decode_headers(row.headers), storage_class=storage_class))
    moved = Moved(key=key, version=row.version, seen=row.changed, headers=headers)
    await send(site, MoveVersions(bucket="bkt", bucket_epoch=epoch, storage_class=storage_class, versions=(moved,)))


async def settle(site):
    """Returns the class of the only block, after checking where it is and that the object can be read."""
    await RestoreWorker(meta=site.meta, clock=CLOCK).work()
    await send(site, Drain(limit=100))
    await site.tier.settle()
    opened = await site.objects.open(ADMIN, "bkt", "k", deadline=soon())
    assert b"".join([bytes(chunk) async for chunk in opened.chunks()]) == BODY
    (block,) = (await site.meta.read_group(SHARD, BucketBlocks(bucket="bkt"), deadline=soon())).blocks
    assert bool(await site.tier.keys_there()) == (block.storage_class == "GLACIER")
    return block.storage_class or "STANDARD"


def test_shards_order_classes_as_lifecycle_rules_do():
    assert COLDER == CHEAPER


async def test_block_takes_the_warmest_class_of_its_versions(site):
    await delete_and_undo(site)
    for position, to, expected in (
        (0, "STANDARD_IA", "STANDARD"),
        (-1, "GLACIER", "STANDARD_IA"),
        (0, "GLACIER", "GLACIER"),
    ):
        await move(site, position, to)
        assert await settle(site) == expected


@pytest.mark.usefixtures("no_trash")
async def test_block_follows_when_the_warmer_version_is_deleted(site):
    await delete_and_undo(site)
    await move(site, 0)
    assert await settle(site) == "STANDARD"
    await site.objects.delete_version(ADMIN, "bkt", "k", site.first, deadline=soon())
    assert await settle(site) == "GLACIER"


async def test_copy_under_another_key_keeps_the_block(site):
    await site.objects.copy(ADMIN, CopySource(bucket="bkt", key="k"), "bkt", "copy", deadline=soon())
    await delete_and_undo(site)
    await move(site, 0)
    await move(site, -1)
    assert await settle(site) == "STANDARD"


async def test_tiered_object_is_undone_in_place_and_returns_there_after_its_last_restore(site):
    await move(site, 0)
    await settle(site)
    there = await site.tier.keys_there()
    await delete_and_undo(site)
    assert await settle(site) == decode_headers((await read_row(site, 0)).headers).storage_class == "GLACIER"
    assert await site.tier.keys_there() == there
    far = 2 * CLOCK.unix_ms()
    for position, until, expected in (
        (0, far, "STANDARD"),
        (-1, far, "STANDARD"),
        (0, 0, "STANDARD"),
        (-1, 0, "GLACIER"),
    ):
        await send(site, build_restore_command(await read_row(site, position), site.meta.view.bucket("bkt"), until))
        assert await settle(site) == expected
    await site.objects.delete_version(ADMIN, "bkt", "k", site.first, deadline=soon())
    assert await settle(site) == "GLACIER"


@pytest.mark.parametrize("copy", ["", "whole", "in parts"])
async def test_rule_warns_once_of_data_that_another_key_shares(site, copy):
    source, where = CopySource(bucket="bkt", key="k"), ("bkt", "copy")
    if copy == "whole":
        await site.objects.copy(ADMIN, source, *where, deadline=soon())
    elif copy:
        upload = await site.objects.create_upload(ADMIN, *where, headers=DEFAULT, checksum_kind=None, deadline=soon())
        await site.objects.copy_part(ADMIN, source, None, *where, upload.upload_id, 1, deadline=soon())
    await delete_and_undo(site)
    moves = (Move(when=When(days=1), storage_class="GLACIER"),)
    rules = Rules(rules=(Rule(id="r", enabled=True, filter=Filter(larger_than=1), moves=moves),))
    await site.objects.set_document(ADMIN, "bkt", LIFECYCLE, encode_rules(rules), deadline=soon())
    clock = SimpleNamespace(monotonic=CLOCK.monotonic, unix_ms=lambda: CLOCK.unix_ms() + 3 * DAY_MS)
    await finish(LifecycleWorker(meta=site.meta, clock=clock))
    assert decode_headers((await read_row(site, 0)).headers).storage_class == "GLACIER"
    kinds = [event.kind for event in (await site.meta.read(ListEvents(), deadline=soon())).events]
    assert kinds.count("bucket.transition_incomplete") == bool(copy)


async def test_deletion_stops_reading_versions_at_the_first_warm_one(site, monkeypatch):
    for _ in range(3):
        await delete_and_undo(site)
    monkeypatch.setattr("dwd.meta.core.shard.shared_versions.decode_needed_class", decode := Mock(return_value=""))
    await site.objects.delete_version(ADMIN, "bkt", "k", site.first, deadline=soon())
    assert decode.call_count == 1


@pytest.mark.parametrize("in_parts", [False, True])
@pytest.mark.usefixtures("no_trash")
async def test_block_takes_the_warmest_class_of_its_copies_until_they_are_deleted(site, in_parts):
    source, where, objects = CopySource(bucket="bkt", key="k"), ("bkt", "copy"), site.objects
    if in_parts:
        upload = await objects.create_upload(ADMIN, *where, headers=DEFAULT, checksum_kind=None, deadline=soon())
        part = await objects.copy_part(ADMIN, source, None, *where, upload.upload_id, 1, deadline=soon())
        parts = (CompletedPart(number=1, etag=part.etag),)
        copy = await objects.complete_upload(ADMIN, *where, upload.upload_id, parts, deadline=soon())
    else:
        copy = await objects.copy(ADMIN, source, *where, deadline=soon())
    await move(site, 0)
    assert await settle(site) == "STANDARD"
    await move(site, 0, "STANDARD_IA", "copy")
    assert await settle(site) == "STANDARD_IA"
    await objects.delete_version(ADMIN, *where, copy.version, deadline=soon())
    await send(site, Drain(limit=100))
    assert await settle(site) == "GLACIER"
    left = await site.meta.read_group(SHARD, DueRestores(before_unix_ms=0, limit=1), deadline=soon())
    assert (left.restored, left.next_unix_ms) == ((), 0)


async def test_one_standard_copy_keeps_the_block_of_two_archived_ones(site):
    for key in ("cold", "warm"):
        await site.objects.copy(ADMIN, CopySource(bucket="bkt", key="k"), "bkt", key, deadline=soon())
    for key, expected in (("k", "STANDARD"), ("cold", "STANDARD"), ("warm", "GLACIER")):
        await move(site, 0, key=key)
        assert await settle(site) == expected
