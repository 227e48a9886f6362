"""Batches return what single requests return, with few requests and reads."""

import os
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base.errors import Corrupt, InvalidArgument, NotFound
from dwd.base.limits import BLOCK_BYTES
from dwd.base.policy import Policy
from dwd.blocks.batch_reads import read_many
from dwd.blocks.devices import batches
from dwd.blocks.devices.fragments import FragmentRouter, Purpose
from dwd.blocks.devices.volumes.fragment import FragmentKey, encode_keys
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.store import encode_block
from dwd.runtime import portable
from tests.support.blocks.network import OWNER, fragment, one_device
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology

SIZES = (1, 70_000, 300_001, 131_073) * 5


async def write_blocks(cluster):
    contents, policy = [os.urandom(size) for size in SIZES], Policy(profile="rs-4-2")
    rows = [await cluster.stores[1].write(data, policy=policy, owner=OWNER, deadline=cluster.soon) for data in contents]
    return [(row, OWNER) for row in rows], contents


async def test_blocks_take_one_request_to_each_needed_device(tmp_path):
    async with MemoryCluster(tmp_path) as cluster:
        blocks, contents = await write_blocks(cluster)
        for service in cluster.wire.services.values():
            service.get, service.get_many = Mock(side_effect=AssertionError), AsyncMock(wraps=service.get_many)
        results = await read_many(cluster.stores[1], blocks, deadline=cluster.soon)
        assert [b"".join(views) for views in results] == contents
        assert sorted(service.get_many.await_count for service in cluster.wire.services.values()) == [0, 0, 1, 1, 1, 1]


@pytest.mark.parametrize("fault", ["absent", "dead", "wrong row"])
async def test_only_verified_blocks_are_returned_when_fragments_fail(tmp_path, fault):
    async with MemoryCluster(tmp_path) as cluster:
        blocks, contents = await write_blocks(cluster)
        store, (local,), row = cluster.stores[1], cluster.devices_of(1), blocks[2][0]
        if fault == "absent":
            await cluster.device(local).delete([FragmentKey(row.block, index) for index in range(6)])
        elif fault == "dead":
            cluster.kill(2, noticed=False)
            cluster.kill(3, noticed=False)
        else:
            blocks.append((replace(row, crc32c=row.crc32c ^ 1), OWNER))
        results = await store.read_many(blocks, deadline=cluster.soon)
        assert [b"".join(views) for views in results[: len(contents)]] == contents
        assert [type(result) for result in results[len(contents) :]] == [Corrupt] * (fault == "wrong row")


async def test_block_is_not_returned_when_a_sound_fragment_has_other_bytes(tmp_path):
    async with MemoryCluster(tmp_path) as cluster:
        blocks, contents = await write_blocks(cluster)
        service = cluster.wire.services[1]
        get_many = service.get_many

        async def swap_bytes(*arguments, **options):
            return [replace(got, content=got.content[::-1].tobytes()) for got in await get_many(*arguments, **options)]

        service.get_many = swap_bytes
        results = await cluster.stores[1].read_many(blocks, deadline=cluster.soon)
        assert [b"".join(views) for views in results] == contents


async def test_remote_device_writes_reads_and_lists_batches(tmp_path):
    async with one_device(tmp_path) as (cluster, remote, device):
        router = FragmentRouter(NodeTopology(cluster.topology, 1), cluster.wire.services[1], remote)
        puts = [fragment(number, device, purpose=Purpose.REPAIR) for number in range(300)]
        assert await batches.put_many(router, puts[:290], deadline=cluster.soon) == [None] * 290
        await device.volumes.flush()
        await device.put(puts[290:298])
        await device.delete([puts[0].key])
        reads = device.volumes.open_files.open_for_read = Mock(wraps=device.volumes.open_files.open_for_read)
        wanted = [(put.key, len(put.content)) for put in reversed(puts)]
        results = await batches.get_many(router, device.id, wanted, deadline=cluster.soon, purpose=Purpose.REPAIR)
        assert [bytes(got.content) for got in results[2:-1]] == [put.content for put in puts[297:0:-1]]
        assert [type(got) for got in (*results[:2], results[-1])] == [NotFound] * 3
        assert reads.call_count == 2
        keys = [*(put.key for put in puts), FragmentKey(puts[5].key.block, 200)]
        absent = await batches.list_absent(router, device.id, encode_keys(keys), deadline=cluster.soon)
        assert set(absent) == {keys[0], *keys[298:]}


async def test_device_refuses_a_batch_beyond_its_limits(tmp_path):
    async with one_device(tmp_path) as (cluster, remote, device):
        key = fragment(1, device).key
        for wanted in ([(key, 1)] * 257, [(key, BLOCK_BYTES)] * 2):
            with pytest.raises(InvalidArgument, match="in one request"):
                await remote.get_many(2, device.id, wanted, deadline=cluster.soon, purpose=Purpose.REPAIR)


@pytest.mark.parametrize("is_recent", [True, False])
async def test_neighboring_batches_share_a_page_only_if_it_is_recent(tmp_path, monkeypatch, is_recent):
    monkeypatch.setattr("dwd.blocks.devices.volumes.volumes.PAGE_KEPT_SECONDS", 3_600.0 * is_recent)
    async with MemoryCluster(tmp_path, nodes=1) as cluster:
        device, contents = cluster.device(cluster.devices_of(1)[0]), [os.urandom(100_001) for _ in range(3)]
        coded = [
            encode_block(bytes([number]) * 16, parse_scheme("none"), data, cluster.topology.layouts[0], OWNER)
            for number, data in enumerate(contents)
        ]
        await device.volumes.put([(FragmentKey(each.block, 0), each.heads[0], each.contents[0]) for each in coded])
        reads = Mock(wraps=portable._preadv)
        monkeypatch.setattr(portable, "_preadv", reads)
        for each, data in zip(coded, contents, strict=True):
            assert [got.content for got in await device.get_many([(FragmentKey(each.block, 0), len(data))])] == [data]
        if not reads.called:
            pytest.skip("this file system has no direct reads")
        spans = [
            (offset, offset + len(buffer)) for _, (buffer,), offset in (call.args for call in reads.call_args_list)
        ]
        assert ([end for _, end in spans[:2]] == [start for start, _ in spans[1:]]) == is_recent
