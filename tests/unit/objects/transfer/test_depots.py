"""Objects whose storage class is kept on a remote: moved, read through, deleted there, and never lost."""

import asyncio
import os
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.blocks import Owner
from dwd.base.errors import Conflict, Corrupt, Unavailable
from dwd.base.ids import BlockId, GroupId, NodeId, stamp_from_unix_ms
from dwd.base.policy import Policy
from dwd.base.units import DAY_MS
from dwd.base.writers import Writer
from dwd.blocks.healing.heal_queue import HealQueue
from dwd.blocks.healing.presence import Presence
from dwd.blocks.healing.profile_job import STORE, ProfileKind
from dwd.blocks.healing.recount import Recount
from dwd.blocks.healing.reencode import Reencoder, ReencodeResult
from dwd.blocks.healing.walker import Walker
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.remote_tiers import LOST
from dwd.meta.catalogue import ClientCatalogue
from dwd.meta.core.control.commands import CreateUser, SetSetting
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import CopyInsideShard, DueRestores, ReplaceBlock, ShardCommand
from dwd.meta.core.shard.queries import BlockPage
from dwd.meta.core.shard.trash.commands import DropTrash, ListTrash
from dwd.meta.jobs.kinds import JobPlan
from dwd.meta.trash.buckets import is_owned_by_deleted_bucket, list_deleted_buckets
from dwd.meta.trash.client import Trash
from dwd.objects.bodies import GivenBody
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Filter, Move, Rule, Rules, When, encode_rules
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.deleted_keys import DeletedKeys
from dwd.objects.lifecycle.restores import RestoreWorker
from dwd.objects.lifecycle.worker import LifecycleWorker
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.s3protocol.dates import parse_http_date
from dwd.objects.trash import restore_bucket, restore_entry
from dwd.objects.values import CopySource, ObjectHeaders
from dwd.runtime.clock import SystemClock
from dwd.runtime.silence import record_progress
from tests.support.fakes import short_blocks
from tests.support.fakes.gateway import gateway
from tests.support.fakes.in_flight import InFlight
from tests.support.fakes.memory_blocks import NodeTopology
from tests.support.fakes.meta_nodes import CLOCK, SHARD, soon
from tests.support.fakes.solo_job import SoloJob
from tests.support.fakes.tier_node import ADMIN, DEPOT, TierNode, finish, tier_node
from tests.support.objects.bodies import BytesBody

DATA = b"what the remote must not read " * 10_000
AWAY = Unavailable("remote.unreachable", "the server cannot be reached")


class Later(SystemClock):
    """The clock of the machine, three days later."""

    def unix_ms(self) -> int:
        return super().unix_ms() + 3 * DAY_MS


@pytest.fixture
async def tiered(tmp_path: Path) -> AsyncIterator[TierNode]:
    async with tier_node(tmp_path) as found:
        yield found


async def put(at: TierNode, key: str, data: bytes = DATA, storage_class: str = "GLACIER") -> None:
    headers = ObjectHeaders(storage_class=storage_class)
    await at.service.put(ADMIN, "bkt", key, BytesBody(data), headers=headers, deadline=soon())


async def get(at: TierNode, key: str, first: int = 0, last: int | None = None) -> bytes:
    wanted = RangeRequest(first=first, last=last) if first or last is not None else None
    reader = await at.service.open(ADMIN, "bkt", key, wanted=wanted, deadline=soon())
    return b"".join([bytes(piece) async for piece in reader.chunks()])


async def schemes(at: TierNode) -> set[str]:
    page = await at.node.meta.read_group(SHARD, BlockPage(first=0, last=0xFFFF, limit=1_000), deadline=soon())
    return {one.stored.profile for one in page.blocks}


async def fragments(at: TierNode) -> int:
    services = at.cluster.wire.services.values()
    return sum([(await device.stats()).fragments for service in services for device in service.devices()])


async def test_object_that_a_rule_moves_lies_on_the_remote_and_is_read_through(tiered: TierNode) -> None:
    await put(tiered, "k", storage_class="")
    await finish(tiered.classes)
    assert await tiered.keys_there() == ()
    rule = Rule(id="r", enabled=True, filter=Filter(), moves=(Move(when=When(days=1), storage_class="GLACIER"),))
    await tiered.service.set_document(ADMIN, "bkt", LIFECYCLE, encode_rules(Rules(rules=(rule,))), deadline=soon())
    await finish(LifecycleWorker(meta=tiered.node.meta, clock=Later()))
    await tiered.settle()
    assert await schemes(tiered) == {DEPOT.scheme}
    assert len(await tiered.keys_there()) == 1
    assert b"remote" not in await tiered.bytes_there()
    assert await get(tiered, "k") == DATA
    assert await get(tiered, "k", 70_000, 140_000) == DATA[70_000:140_001]
    info = await tiered.service.head(ADMIN, "bkt", "k", deadline=soon())
    assert info.headers.storage_class == "GLACIER"


async def test_copy_is_refused_when_a_rule_moves_its_source_meanwhile(
    tiered: TierNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The copy would be of the standard class, and its blocks on the remote."""
    await put(tiered, "k", storage_class="")
    rule = Rule(id="r", enabled=True, filter=Filter(), moves=(Move(when=When(days=1), storage_class="GLACIER"),))
    await tiered.service.set_document(ADMIN, "bkt", LIFECYCLE, encode_rules(Rules(rules=(rule,))), deadline=soon())
    propose = tiered.node.meta.keyed

    async def late(command: Any, **options: Any) -> Receipt:
        if isinstance(command, CopyInsideShard):
            await finish(LifecycleWorker(meta=tiered.node.meta, clock=Later()))
        return await propose(command, **options)

    monkeypatch.setattr(tiered.node.meta, "keyed", late)
    with pytest.raises(Conflict, match="modified concurrently"):
        await tiered.service.copy(ADMIN, CopySource(bucket="bkt", key="k"), "bkt", "copy", deadline=soon())


async def test_object_put_into_the_class_moves_and_leaves_nothing_on_devices(tiered: TierNode) -> None:
    await put(tiered, "k")
    assert await get(tiered, "k") == DATA
    assert await fragments(tiered) > 0
    await tiered.settle()
    assert await fragments(tiered) == 0
    assert await get(tiered, "k") == DATA


@pytest.mark.usefixtures("no_trash")
async def test_copy_on_the_remote_goes_after_its_object_once_the_remote_is_there(tiered: TierNode) -> None:
    await put(tiered, "k")
    await put(tiered, "kept")
    await tiered.settle()
    assert len(await tiered.keys_there()) == 2
    await tiered.service.delete(ADMIN, "bkt", "k", deadline=soon())
    tiered.far.failure = AWAY
    await finish(tiered.gc)
    tiered.far.failure = None
    assert len(await tiered.keys_there()) == 2
    tiered.depots.resting.clear()
    await finish(tiered.gc)
    assert len(await tiered.keys_there()) == 1
    assert await get(tiered, "kept") == DATA


async def test_remote_that_is_away_is_named_and_loses_nothing(tiered: TierNode) -> None:
    await put(tiered, "there")
    await tiered.settle()
    await put(tiered, "here")
    tiered.far.failure = AWAY
    with pytest.raises(Unavailable, match="Remote far"):
        await get(tiered, "there")
    with pytest.raises(Unavailable, match="remote far"):
        await finish(tiered.classes)
    assert await get(tiered, "here") == DATA
    with pytest.raises(Unavailable, match="temporarily skipped"):
        await finish(tiered.classes)
    tiered.far.failure = None
    tiered.depots.resting.clear()
    await tiered.settle()
    assert await get(tiered, "there") == await get(tiered, "here") == DATA
    assert await schemes(tiered) == {DEPOT.scheme}


async def test_bytes_changed_on_the_remote_are_refused(tiered: TierNode) -> None:
    await put(tiered, "k")
    await tiered.settle()
    (key,) = await tiered.keys_there()
    sealed = bytearray(await tiered.bytes_there())
    sealed[100] ^= 1
    await tiered.far.put(key, BytesBody(bytes(sealed)))
    with pytest.raises(Corrupt, match="remote far"):
        await get(tiered, "k")


@pytest.mark.parametrize("left", [None, 0, 70_000])
async def test_block_lost_on_the_remote_is_told_so_and_keeps_no_other_there(tiered: TierNode, left: int | None) -> None:
    """`left`: bytes that the remote still has of it."""
    await put(tiered, "lost")
    await tiered.settle()
    (key,) = await tiered.keys_there()
    await put(tiered, "k")
    await tiered.settle()
    if left is None:
        await tiered.far.delete([RemoteObject(key=key, size=0, etag="", modified_unix_ms=0)])
    else:
        await tiered.far.put(key, BytesBody((await tiered.bytes_there())[:left]))
    with pytest.raises(Corrupt, match="remote far") as refused:
        await get(tiered, "lost", 140_000, 150_000)
    assert refused.value.code == LOST
    for name in ("lost", "k"):
        await tiered.service.restore(ADMIN, "bkt", name, days=1, deadline=soon())
    await tiered.settle()
    assert len(await schemes(tiered)) == 2, "one is here again, the other has nowhere to come from"
    assert await get(tiered, "k") == DATA


async def test_block_is_sealed_for_its_bucket_when_this_node_knows_an_earlier_one(
    tiered: TierNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    earlier = tiered.node.meta.view.bucket("bkt")
    await tiered.service.delete_bucket(ADMIN, "bkt", deadline=soon())
    await tiered.service.create_bucket(ADMIN, "bkt", deadline=soon())
    await put(tiered, "k")
    with monkeypatch.context() as behind:
        behind.setattr(tiered.node.meta.view, "bucket", lambda _: earlier)
        await tiered.settle()
    assert await schemes(tiered) == {DEPOT.scheme}
    assert await get(tiered, "k") == DATA


async def test_server_without_digests_is_read_back_before_local_blocks_go(tiered: TierNode) -> None:
    tiered.far.opaque = True
    data = os.urandom(100_000)
    await put(tiered, "k", data)
    await tiered.settle()
    assert await schemes(tiered) == {DEPOT.scheme}
    assert await get(tiered, "k") == data


async def test_restored_object_has_a_copy_here_for_its_days_and_goes_again(tiered: TierNode) -> None:
    await tiered.node.meta.control(CreateUser(name="alice"), deadline=soon())
    async with gateway(objects=tiered.service) as s3:
        assert (await s3.call("PUT", "/own")).status == 200
        assert (await s3.call("PUT", "/own/k", DATA, {"x-amz-storage-class": "GLACIER"})).status == 200
        await tiered.settle()
        wish = b"<RestoreRequest><Days>2</Days></RestoreRequest>"
        assert (await s3.call("POST", "/own/k?restore", wish)).status == 202
        assert (await s3.call("POST", "/own/k?restore", wish)).status == 200
        await tiered.settle()
        assert await tiered.keys_there() == ()
        assert await fragments(tiered) > 0
        head = await s3.call("HEAD", "/own/k")
        assert head.headers["x-amz-storage-class"] == "GLACIER"
        ends = parse_http_date(head.headers["x-amz-restore"].partition('expiry-date="')[2].rstrip('"'))
        assert ends is not None
        assert 2 * DAY_MS <= ends * 1_000 - SystemClock().unix_ms() <= 3 * DAY_MS

        await finish(RestoreWorker(meta=tiered.node.meta, clock=SystemClock()))
        await tiered.settle()
        assert await fragments(tiered) > 0
        later = RestoreWorker(meta=tiered.node.meta, clock=Later())
        await finish(later)
        await tiered.settle()
        assert await fragments(tiered) == 0
        assert "9999" in (await s3.call("HEAD", "/own/k")).headers["x-amz-restore"]
        assert (await s3.call("GET", "/own/k")).body == DATA


async def test_copy_that_is_prolonged_while_it_ends_stays(tiered: TierNode, monkeypatch: pytest.MonkeyPatch) -> None:
    await put(tiered, "k")
    await tiered.settle()
    assert await tiered.service.restore(ADMIN, "bkt", "k", days=1, deadline=soon())
    await tiered.settle()
    ask = tiered.node.meta.read_group

    async def read_group(group: GroupId, query: Any, *, deadline: float) -> Any:
        answer = await ask(group, query, deadline=deadline)
        if isinstance(query, DueRestores) and answer.restored:
            assert not await tiered.service.restore(ADMIN, "bkt", "k", days=30, deadline=soon())
        return answer

    monkeypatch.setattr(tiered.node.meta, "read_group", read_group)
    await finish(RestoreWorker(meta=tiered.node.meta, clock=Later()))
    await tiered.settle()
    assert await tiered.keys_there() == ()


async def test_restored_object_that_was_replaced_is_left_alone(tiered: TierNode) -> None:
    await put(tiered, "k")
    await put(tiered, "gone")
    await tiered.settle()
    for key in ("k", "gone"):
        assert await tiered.service.restore(ADMIN, "bkt", key, days=1, deadline=soon())
    await put(tiered, "k", b"new" * 10_000, storage_class="")
    await tiered.service.delete(ADMIN, "bkt", "gone", deadline=soon())
    await finish(RestoreWorker(meta=tiered.node.meta, clock=Later()))
    await tiered.settle()
    assert await tiered.keys_there() == ()
    assert await get(tiered, "k") == b"new" * 10_000
    due = DueRestores(before_unix_ms=1 << 60)
    assert (await tiered.node.meta.read_group(SHARD, due, deadline=soon())).restored == ()


async def test_remote_that_is_away_is_a_503_that_names_it(tiered: TierNode) -> None:
    await tiered.node.meta.control(CreateUser(name="alice"), deadline=soon())
    async with gateway(objects=tiered.service) as s3:
        await s3.call("PUT", "/own")
        await s3.call("PUT", "/own/k", DATA, {"x-amz-storage-class": "GLACIER"})
        await tiered.settle()
        tiered.far.failure = AWAY
        refused = await s3.call("GET", "/own/k")
        assert (refused.status, b"Remote far" in refused.body) == (503, True)
        assert (await s3.call("HEAD", "/own/k")).status == 200


async def test_bucket_comes_back_when_its_class_is_kept_here_again(tiered: TierNode) -> None:
    await put(tiered, "k")
    await tiered.settle()
    await tiered.node.meta.control(SetSetting(name="storage_class.GLACIER", value=""), deadline=soon())
    kind = ProfileKind(
        meta=tiered.node.meta,
        store=tiered.store,
        topology=NodeTopology(tiered.cluster.topology, NodeId(1)),
        clock=SystemClock(),
        bytes_per_second=1 << 30,
    )
    arguments = {"bucket": "bkt", "profile": "auto"}
    job = Proposing(await kind.plan(arguments, force=False), arguments, tiered)
    bill = f"up to 0 write or list requests and {len(await tiered.keys_there())} read requests, with 0 B sent"
    assert bill in job.plan.estimates[-1]
    job.step = job.plan.steps.index(STORE)
    await kind.run(job)
    await tiered.settle()
    assert await tiered.keys_there() == ()
    assert await get(tiered, "k") == DATA


class Proposing(SoloJob):
    """A job whose proposals take effect."""

    def __init__(self, plan: JobPlan, arguments: dict[str, str], at: TierNode) -> None:
        super().__init__(plan, arguments)
        self.at = at

    async def shard(self, group: GroupId, command: ShardCommand) -> Receipt:
        return await self.at.node.meta.shard(group, command, deadline=soon())


async def test_healing_asks_no_device_for_blocks_there_and_lets_old_layouts_go(tiered: TierNode) -> None:
    await put(tiered, "k")
    await tiered.settle()
    clock, fragments = SystemClock(), tiered.cluster.router(NodeId(1))
    topology, catalogue = NodeTopology(tiered.cluster.topology, NodeId(1)), ClientCatalogue(tiered.node.meta)
    newest = tiered.cluster.topology.relayout().epoch
    recount, queue = Recount(topology=topology, fragments=fragments, clock=clock), HealQueue(clock)
    presence = Presence(recount=recount, catalogue=catalogue, topology=topology, clock=clock)
    await finish(
        Walker(catalogue=catalogue, topology=topology, queue=queue, presence=presence, clock=clock, dead_after_ms=1)
    )
    page = await tiered.node.meta.read_group(SHARD, BlockPage(first=0, last=0xFFFF, limit=10), deadline=soon())
    assert {one.stored.layout_epoch for one in page.blocks} == {newest}
    assert len(queue) == 0
    (state,) = await recount.fetch_block_states([page.blocks[0].stored], verify=True, deadline=soon())
    assert state.is_fully_redundant
    assert await get(tiered, "k") == DATA


async def test_block_of_a_deleted_bucket_is_read_with_its_kept_key(tiered: TierNode) -> None:
    await put(tiered, "k")
    await tiered.settle()
    meta = tiered.node.meta
    stored = (await meta.read_group(SHARD, BlockPage(first=0, last=0xFFFF, limit=1), deadline=soon())).blocks[0].stored

    async def read() -> bytes:
        owner = Owner(bucket="bkt", key="k")
        return bytes(await tiered.depots.read(stored, owner=owner, offset=0, length=stored.length, deadline=soon()))

    before, row = await read(), meta.view.bucket("bkt")
    await DeletedKeys(meta, CLOCK, tiered.node.ring).keep(row, row.created)
    await tiered.service.delete(ADMIN, "bkt", "k", deadline=soon())
    await tiered.service.delete_bucket(ADMIN, "bkt", deadline=soon())
    assert await read() == before
    await tiered.service.create_bucket(ADMIN, "bkt", deadline=soon())
    assert await read() == before


async def test_block_moves_both_ways_when_the_link_outlasts_every_deadline(tiered: TierNode, monkeypatch) -> None:
    def outlast_deadline(call):
        async def called(*arguments, **named):
            record_progress()
            for _ in range(5):  # due timers run
                await asyncio.sleep(0)
            return await call(*arguments, **named)

        return called

    await put(tiered, "k")
    monkeypatch.setattr("dwd.objects.tiering.remote_tiers.CALL_SECONDS_MAX", 0)
    for name in ("put", "open"):
        monkeypatch.setattr(tiered.far, name, outlast_deadline(getattr(tiered.far, name)))
    await tiered.settle()
    assert len(await tiered.keys_there()) == 1
    assert await get(tiered, "k") == DATA

    (owned,) = (
        await tiered.node.meta.read_group(SHARD, BlockPage(first=0, last=0xFFFF, limit=9), deadline=soon())
    ).blocks
    recall = Reencoder(tiered.store).reencode(owned, parse_scheme("rs-2-1"), AsyncMock(), deadline=CLOCK.monotonic())
    assert await recall is ReencodeResult.STORED


@pytest.mark.slow
@pytest.mark.parametrize(("small_bytes", "expected"), [(10**6, 32), (0, 6)])
async def test_blocks_are_in_flight_together_to_a_tier_and_back(
    tiered: TierNode, monkeypatch: pytest.MonkeyPatch, small_bytes: int, expected: int
) -> None:
    short_blocks.force_short_blocks(monkeypatch)
    monkeypatch.setattr("dwd.blocks.healing.class_worker.SMALL_BYTES_MAX", small_bytes)
    monkeypatch.setattr("dwd.blocks.healing.class_worker.PAGE", short_blocks.BLOCKS)
    monkeypatch.setattr("dwd.objects.read_spans.NARROW_BYTES", 1)
    headers = ObjectHeaders(storage_class="GLACIER")
    await tiered.service.put(ADMIN, "bkt", "k", GivenBody(short_blocks.DATA), headers=headers, deadline=soon())
    writes = InFlight(monkeypatch, tiered.far, "put", after=31, expected=expected)
    await tiered.settle()
    reads = InFlight(monkeypatch, tiered.far, "open", after=20, expected=8)
    assert await get(tiered, "k") == short_blocks.DATA
    assert (writes.peak, reads.peak) == (expected, 8)


async def encode_again(at: TierNode) -> None:
    """Gives the only block a new ID, as repair does for a block with too little redundancy."""
    (owned,) = (await at.node.meta.read_group(SHARD, BlockPage(first=0, last=0xFFFF, limit=9), deadline=soon())).blocks
    old, owner = owned.stored, Owner(bucket=owned.bucket, key=owned.key)
    data = b"".join(await at.store.read(old, owner=owner, offset=0, length=old.length, deadline=soon()))
    new = await at.store.write(data, policy=Policy(profile=old.profile), owner=owner, deadline=soon())
    command = ReplaceBlock(old=old, new=replace(new, plain=old.plain, packing=old.packing))
    await at.node.meta.shard(SHARD, command, deadline=soon())


@pytest.mark.parametrize("is_encoded_again", [False, True])
async def test_block_in_the_trash_is_not_uploaded_with_the_key_of_a_later_bucket(
    tiered: TierNode, is_encoded_again: bool
) -> None:
    service, meta, context = tiered.service, tiered.node.meta, tiered.node.context

    async def remove_bucket() -> None:
        await service.delete(ADMIN, "bkt", "k", deadline=soon())
        await service.delete_bucket(ADMIN, "bkt", deadline=soon())

    await put(tiered, "k")
    await remove_bucket()
    (first,) = await list_deleted_buckets(meta.view, "bkt")
    await service.create_bucket(ADMIN, "bkt", deadline=soon())
    if is_encoded_again:
        await encode_again(tiered)
    await put(tiered, "k", DATA[1:])
    await tiered.settle()
    uploaded = await tiered.keys_there()
    await remove_bucket()
    row = await restore_bucket(context, first, deadline=soon())
    async for entry in Trash(meta, CLOCK).each(ListTrash(bucket="bkt", created=row.created)):
        await restore_entry(context, row, entry, Writer("admin"), deadline=soon())
    await tiered.settle()
    assert await get(tiered, "k") == DATA
    assert (len(uploaded), len(await tiered.keys_there())) == (1, 2)


async def test_former_member_of_a_bundle_is_not_uploaded_with_the_key_of_a_later_bucket(tiered: TierNode) -> None:
    service, meta = tiered.service, tiered.node.meta
    await put(tiered, "k")
    (owned,) = (await meta.read_group(SHARD, BlockPage(first=0, last=0xFFFF, limit=9), deadline=soon())).blocks
    await service.delete(ADMIN, "bkt", "k", deadline=soon())
    await service.delete_bucket(ADMIN, "bkt", deadline=soon())
    await service.create_bucket(ADMIN, "bkt", deadline=soon())
    encoded_again = replace(owned.stored, block=BlockId(stamp_from_unix_ms(CLOCK.unix_ms() + 9).to_bytes(8) + bytes(8)))
    member = replace(owned, stored=encoded_again, original=BlockId(b"\xff" + bytes(15)), storage_class="GLACIER")
    assert is_owned_by_deleted_bucket(meta.view, member)
    await Trash(meta, CLOCK).purge(DropTrash(bucket="bkt"))
    assert not is_owned_by_deleted_bucket(meta.view, member)
