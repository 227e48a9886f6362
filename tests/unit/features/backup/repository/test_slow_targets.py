"""A file may take any time to cross a slow link."""

import asyncio
import os
from unittest.mock import AsyncMock, Mock

from dwd.features.backup.repository.targets import directory, s3
from dwd.runtime.silence import record_progress
from tests.support.fakes.virtual_time import run_virtually


def test_s3_target_waits_while_bytes_arrive() -> None:
    async def chunks():
        for _ in range(100):
            await asyncio.sleep(50)
            record_progress()
            yield b"x"

    bucket = Mock(open=AsyncMock(return_value=Mock(chunks=chunks, info=Mock(size=100))))
    assert run_virtually(s3.S3Target(bucket, "").get("pack")) == b"x" * 100


async def test_slow_mount_is_synced_step_by_step(tmp_path, monkeypatch) -> None:
    target, synced = directory.DirectoryTarget(tmp_path), set()
    monkeypatch.setattr(directory, "STEP_BYTES", 3)
    monkeypatch.setattr(directory, "FAST_STEP_SECONDS", 0)
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(os.fstat(descriptor).st_size))
    assert await target.put("pack", [b"0123456", b"789"])
    assert synced >= {3, 6, 10}
    assert await target.get("pack", 1, 7) == b"1234567"
