"""Several requests to a repository are in flight, and a failed upload loses no blob."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Unavailable
from dwd.features.backup.repository.blobs import BlobWriter
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.runtime.concurrency import for_each_concurrent
from tests.support.fakes.backup_data import data_of, new_writer
from tests.support.fakes.in_flight import InFlight
from tests.support.fakes.waiting import until

BLOBS = {bytes([number]) for number in range(16)}


@pytest.fixture
async def writer(tmp_path, monkeypatch):
    monkeypatch.setattr("dwd.features.backup.repository.blobs.PACK_BYTES", 1)
    (tmp_path / "vault").mkdir()
    return await new_writer(DirectoryTarget(tmp_path / "vault"), tmp_path)


async def test_packs_are_uploaded_and_checked_side_by_side(writer, monkeypatch) -> None:
    uploads = InFlight(monkeypatch, DirectoryTarget, "put", after=2, expected=3)
    await for_each_concurrent(BLOBS, lambda blob: writer.blobs.put(blob, data_of(blob)), at_once=8)
    await writer.blobs.flush()
    checks = InFlight(monkeypatch, BlobWriter, "is_usable", after=6, expected=10)
    assert not await BlobWriter(writer.repository, refresh=True).find_missing(BLOBS)
    assert (uploads.peak, uploads.calls, checks.peak) == (3, len(BLOBS) + 2, 10)  # two files of the index


async def test_flush_takes_a_pack_over_when_its_upload_fails_or_is_cancelled(writer, monkeypatch) -> None:
    async def hang(*_) -> None:
        await asyncio.Event().wait()

    blobs = writer.blobs
    await blobs.put(b"a", b"1")
    async with asyncio.TaskGroup() as tasks:
        with monkeypatch.context() as patch:
            patch.setattr(DirectoryTarget, "put", put := AsyncMock(side_effect=Unavailable("remote.timeout", "cut")))
            with pytest.raises(Unavailable):
                await blobs.flush()
            put.side_effect = hang
            first, second = tasks.create_task(blobs.flush()), tasks.create_task(blobs.flush())
            await until(lambda: put.await_count == 2)
            assert not await blobs.find_missing([b"a"])
            assert not second.done()
        first.cancel()
    assert not await BlobWriter(writer.repository, refresh=True).find_missing([b"a"])
