"""Small objects that share a block, and everything that meets them afterwards. Races are in `tests/sim/bundles`."""

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from dwd.api.admin.rpc.objects import list_packed_objects
from dwd.base.errors import Busy, Conflict, Corrupt, DwError, OutcomeUnknown
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.blocks.healing.bundle_worker import BundleWorker
from dwd.blocks.pins.messages import PinQuery
from dwd.meta.core.shard.commands import DueBlocks, Moved, MoveVersions
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.core.shard.state import Shard
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.values import Precondition
from dwd.pb.admin.v1 import admin_pb2
from dwd.runtime.passes import Passes
from dwd.runtime.worker import Progress
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.fakes.regions import federation
from tests.support.fakes.restore_site import OWNER, Site, kinds_of
from tests.support.fakes.waiting import until
from tests.support.objects.bodies import ADMIN
from tests.support.objects.faults import collect
from tests.support.objects.shared_blocks import (
    COLD,
    SEALED,
    SIZE,
    body,
    compose,
    compress,
    gathered,
    put,
    read,
    together,
)
from tests.support.regions.strong import make_strong

pytestmark = pytest.mark.usefixtures("no_trash")


async def delete(node: ObjectNode, *keys: str) -> None:
    for key in keys:
        await node.service.delete(ADMIN, "bkt", key, deadline=soon())


async def rewrite(node: ObjectNode, young_ms: int = -60_000) -> None:
    worker = BundleWorker(meta=node.meta, store=node.shelf, clock=CLOCK, young_ms=young_ms)
    while await worker.work() is Progress.BUSY:
        pass


async def told(node: ObjectNode, key: str, block: str = "") -> admin_pb2.ListNeighboursReply:
    request = admin_pb2.ListNeighboursRequest(bucket="bkt", key=key, block=block)
    return await list_packed_objects(node.meta, request, deadline=soon())


@pytest.mark.parametrize(("level", "how"), [(0, {}), (1, SEALED)])
async def test_puts_that_meet_share_a_block_and_read_only_their_range(node: ObjectNode, level: int, how: Any) -> None:
    await compress(node, level)
    await together(node, *"abc", **how)
    assert await read(node, "b") == body("b")
    place = (await told(node, "a")).neighbours[1]
    assert (node.shelf.writes, place.key, node.shelf.reads) == (2, "b", [(2, place.start, place.length)])
    for first in (0, 65_535, SIZE - 2):
        assert await read(node, "b", wanted=RangeRequest(first=first, last=first + 1)) == body("b")[first : first + 2]
    assert not (await told(node, "lone")).block


async def test_put_goes_ahead_when_the_write_before_it_hangs(node: ObjectNode) -> None:
    node.shelf.gate = asyncio.Event()
    puts = asyncio.gather(put(node, "a"), put(node, "b"))
    await until(lambda: node.shelf.writes == 2)
    node.shelf.gate.set()
    await puts


async def test_pair_stays_apart_when_a_bundle_would_save_no_fragment(node: ObjectNode) -> None:
    with patch("dwd.objects.put_batcher.SMALL_BLOCK_BYTES", SIZE + 1):
        await together(node, *"ab")
    assert node.shelf.writes == 3


async def test_other_buckets_and_classes_stay_out(node: ObjectNode) -> None:
    await node.service.create_bucket(ADMIN, "other", deadline=soon())
    async with gathered(node, *"ab"):
        others = asyncio.gather(put(node, "c", "other"), put(node, "d", "bkt", **COLD))
        await until(lambda: node.shelf.writes == 3)
    await others


async def test_neighbours_are_stored_when_one_put_is_cancelled_and_one_refused(node: ObjectNode) -> None:
    await put(node, "b")
    async with gathered(node, *"abc", precondition=Precondition(if_none_match=("*",))) as puts:
        puts[0].cancel()
    assert isinstance(puts[1].exception(), Conflict)
    assert await read(node, "c") == body("c")
    assert [one.key for one in (await told(node, "c")).neighbours] == ["c"]


async def test_bundle_is_discarded_when_all_its_puts_are_refused(node: ObjectNode) -> None:
    async with gathered(node, *"ab", precondition=Precondition(if_match=("*",))):
        pass
    assert (node.shelf.writes, node.shelf.held) == (2, {})


@pytest.mark.parametrize("upgraded", [True, False])
async def test_each_is_stored_alone_when_the_bundle_fails_or_the_shard_is_old(node: ObjectNode, upgraded: bool) -> None:
    node.shelf.fail_at = 2 if upgraded else 0
    with patch.object(Shard, "keeps_bundles", return_value=upgraded):
        await together(node, *"ab")
    assert [await read(node, key) for key in "ab"] == [body("a"), body("b")]
    assert len(node.shelf.held) == 3


async def test_wrong_bytes_are_not_returned_or_rewritten(node: ObjectNode) -> None:
    await together(node, *"abc")
    await delete(node, *"ac")
    block = list(node.shelf.held)[-1]
    node.shelf.held[block] = node.shelf.held[block][::-1]
    for attempt in (read(node, "b"), rewrite(node)):
        with pytest.raises(Corrupt):
            await attempt


async def test_bundle_is_rewritten_under_a_reader_when_less_than_half_is_alive(node: ObjectNode) -> None:
    await together(node, *"abcdef", **SEALED)
    before = await told(node, "a")
    await delete(node, *"abd")
    await rewrite(node)
    assert (await told(node, "a", before.block)).live_bytes == before.length // 2
    await delete(node, "e")
    await rewrite(node, young_ms=3_600_000)
    assert node.shelf.writes == 2
    opened = await node.service.open(ADMIN, "bkt", "f", deadline=soon())
    await rewrite(node)
    assert (await collect(node), (await told(node, "c")).length) == (1, before.length // 3)
    assert b"".join([chunk async for chunk in opened.chunks()]) == body("f")
    await delete(node, "c", "f", "lone")
    await collect(node)
    assert not node.shelf.held


@pytest.mark.parametrize("full", [False, True])
async def test_bucket_that_lacks_devices_is_tried_once_and_holds_up_no_other(node: ObjectNode, full: bool) -> None:
    await node.service.create_bucket(ADMIN, "wide", deadline=soon())
    for bucket, keys in (("wide", "abc"), ("wide", "def"), ("bkt", "abc")):
        await together(node, *keys, bucket=bucket)
        for key in keys[:2]:
            await node.service.delete(ADMIN, bucket, key, deadline=soon())
    write, held = node.shelf.write, set(node.shelf.held)

    async def short(data: bytes, **how: Any) -> Any:
        wide = how["owner"].bucket == "wide"
        if wide and full:
            raise Busy("test.full", "free space (all devices are full)")
        return replace(await write(data, **how), missing=(2,) if wide else ())

    with patch.object(node.shelf, "write", short), pytest.raises(Busy):
        await rewrite(node)
    assert not (await told(node, "c")).block
    assert (len(node.shelf.reads), len(set(node.shelf.held) ^ held)) == (2, 1)


@pytest.mark.parametrize(("kind", "discarded"), [(Busy, 1), (OutcomeUnknown, 0)])
async def test_rewritten_block_is_discarded_only_when_its_shard_surely_refused(
    node: ObjectNode, kind: type[DwError], discarded: int
) -> None:
    await together(node, *"abc")
    await delete(node, *"ab")
    with patch.object(type(node.meta), "shard", side_effect=kind("test.refused", "not now")), pytest.raises(kind):
        await rewrite(node)
    assert len(node.shelf.discarded) == discarded


async def test_copied_parts_and_old_versions_keep_their_members(node: ObjectNode) -> None:
    await together(node, *"abcd", "source")
    wanted = await compose(node, body("source"), (7, 90_000))
    assert node.shelf.writes == 2
    await delete(node, *"abc", "source")
    await node.service.set_versioning(ADMIN, "bkt", Versioning.ENABLED, deadline=soon())
    await delete(node, "d")
    await rewrite(node)
    assert (await collect(node), await read(node, "copy")) == (1, wanted)
    assert await read(node, "d", version="null") == body("d")


async def test_member_leaves_alone_when_its_object_changes_its_class(node: ObjectNode) -> None:
    await together(node, *"abc", **SEALED)
    found = (await node.meta.read(GetObject(bucket="bkt", key="b"), deadline=soon())).object
    row = node.meta.view.bucket("bkt")
    assert found
    assert row
    moved = Moved(key="b", version=NULL_VERSION, seen=found.changed, headers=found.headers)
    command = MoveVersions(bucket="bkt", bucket_epoch=row.epoch, storage_class="GLACIER", versions=(moved,))
    await node.meta.shard(SHARD, command, deadline=soon())
    await rewrite(node)
    (due,) = (await node.meta.read_group(SHARD, DueBlocks(), deadline=soon())).blocks
    assert (due.key, due.storage_class, due.stored.plain_length) == ("b", "GLACIER", SIZE)
    assert await read(node, "b") == body("b")


@pytest.mark.slow
async def test_another_region_gets_each_member_without_its_neighbours(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us", "ap", witness="ap") as world:
        eu, us, _ = (site.node for site in world.sites)
        await together(eu, *"ab", **SEALED)
        await world.converge()
        assert await read(us, "b") == body("b")
        bundle_bytes, replicated = (await told(eu, "a")).length, set(us.shelf.held)
        assert sum(map(len, us.shelf.held.values())) < 2 * bundle_bytes  # as it would be if each brought the other
        await make_strong(world)
        await together(eu, *"cd")
        assert await read(us, "d") == body("d")
        assert max(len(us.shelf.held[block]) for block in us.shelf.held.keys() - replicated) <= bundle_bytes // 2


async def test_backup_takes_a_member_and_nothing_of_its_neighbours(tmp_path: Path) -> None:
    async with dr_node(tmp_path / "node", kinds_of) as running:
        site, node = Site(running), running.node
        await site.objects.create_bucket(OWNER, "bkt", deadline=soon())
        await site.add_repository(tmp_path / "vault")
        await together(node, *"abcde", **SEALED)
        kept = sum(one.length for one in (await told(node, "a")).neighbours[3:])
        await delete(node, "lone", *"abc")
        await site.back_up()
        assert kept < sum(pack.stat().st_size for pack in (tmp_path / "vault" / "packs").iterdir()) < kept + 1_000
        await delete(node, "e")
        await site.restore()
        assert await read(node, "e") == body("e")


async def test_daily_pass_rewrites_a_bundle_when_an_eighth_is_dead(node: ObjectNode) -> None:
    await together(node, *"abcd")
    worker = BundleWorker(meta=node.meta, store=node.shelf, clock=CLOCK, young_ms=-60_000, passes=Passes(CLOCK))
    writes = node.shelf.writes
    for key in "ab":  # the second has to wait for the next day
        await delete(node, key)
        while await worker.work() is Progress.BUSY:
            pass
        assert node.shelf.writes == writes + 1
    assert await read(node, "c") == body("c")


async def test_download_pins_the_bundle_that_a_rewrite_replaces(node: ObjectNode) -> None:
    await together(node, *"abcd")
    reader = await node.service.open(ADMIN, "bkt", "d", deadline=soon())
    chunks, query = reader.chunks(), PinQuery(blocks=(reader.extents[0].owned.stored.block,))
    first, writes = await anext(chunks), node.shelf.writes
    await delete(node, *"abc")
    await rewrite(node)
    assert node.shelf.writes == writes + 1
    assert (await node.context.pins.report_pins(query)).pinned == query.blocks
    assert b"".join([first, *[chunk async for chunk in chunks]]) == body("d")
