"""The trash gives way to a full device only if that can let clients write there again."""

from unittest.mock import AsyncMock, Mock

import pytest

from dwd.features.trash_space import space_worker
from dwd.features.trash_space.core.headroom import DiskSpace


@pytest.mark.parametrize(("free", "gives_way"), [(-10, True), (-1_000, False)])
async def test_trash_stays_when_other_programs_have_filled_a_device(monkeypatch, free, gives_way):
    monkeypatch.setattr(space_worker, "get_survey", lambda _: Mock(shards={}))
    monkeypatch.setattr(space_worker, "Evictor", lambda _: AsyncMock())
    worker = space_worker.TrashSpaceWorker(Mock(clock=Mock(monotonic=lambda: 0.0)))
    await worker._relieve_devices({1: DiskSpace(free=free, used=100, trash=50)}, 500, 1_000)
    assert worker.evictor.shrink.called == gives_way
