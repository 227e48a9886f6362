"""The trash gives way to a full device only as far as that can let clients write there again."""

from unittest.mock import AsyncMock, Mock

import pytest

from dwd.features.trash import eviction, space_worker
from dwd.features.trash.core.headroom import DiskSpace


@pytest.mark.parametrize(("free", "gives_way"), [(-10, True), (-1_000, False)])
async def test_trash_stays_when_other_programs_have_filled_a_device(monkeypatch, free, gives_way):
    monkeypatch.setattr(space_worker, "get_survey", lambda _: Mock(shards={}))
    monkeypatch.setattr(space_worker, "Evictor", lambda _: AsyncMock())
    worker = space_worker.TrashSpaceWorker(Mock(clock=Mock(monotonic=lambda: 0.0)))
    await worker._relieve_devices({1: DiskSpace(free=free, used=100, trash=50)}, 500, 1_000)
    assert worker.evictor.shrink.called == gives_way


async def test_deletions_during_an_eviction_do_not_enlarge_it(monkeypatch):
    total, arrivals = Mock(block_bytes=90, meta_bytes=90, entries=90, oldest=1), [137]

    async def drop(_group, command, **_):
        total.block_bytes += (arrivals.pop() if arrivals else 0) - command.bytes_max
        return Mock(count=command.bytes_max, size=command.bytes_max)

    monkeypatch.setattr(eviction, "get_survey", lambda _: AsyncMock(shards={1: Mock(trash=[total])}))
    monkeypatch.setattr(eviction, "trash_seconds", lambda *_: 60)
    context = Mock(meta=Mock(shard=drop), clock=Mock(monotonic=lambda: 0.0, unix_ms=lambda: 1_000))
    await eviction.Evictor(context).shrink([1], block_bytes=56)
    assert total.block_bytes == 56 + 137
