"""A view reads many blocks with few requests, and describes its ranges without reading them."""

import pytest

from dwd.base.errors import Corrupt
from dwd.features.backup.repository.reader import Reader
from dwd.features.backup.repository.repository import open_repository
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from tests.support.fakes.backup_data import IDENTITY, back_up, data_of, new_writer, version

VERSIONS = [version(f"k{number:03}", blobs=[b"blob %03d" % number]) for number in range(200)]
BLOCKS = [one.blocks[0] for one in VERSIONS]


@pytest.fixture
async def view(tmp_path):
    (tmp_path / "vault").mkdir()
    target = DirectoryTarget(tmp_path / "vault")
    manifest = await back_up(await new_writer(target, tmp_path / "writer"), VERSIONS, 10)
    return await Reader(await open_repository(target, IDENTITY, scratch=tmp_path / "reader")).view(manifest)


async def test_blocks_of_one_pack_share_a_request(view, monkeypatch):
    requests, get = [], DirectoryTarget.get
    monkeypatch.setattr(DirectoryTarget, "get", lambda *arguments: requests.append(arguments) or get(*arguments))
    wanted = [*BLOCKS[::-2], BLOCKS[-1]]
    assert await view.read_blocks(wanted) == [data_of(block.blob) for block in wanted]
    assert len(requests) < 10


async def test_damaged_blob_fails_only_the_reads_that_need_it(view, tmp_path):
    pack = max((path for path in tmp_path.glob("vault/packs/**/*") if path.is_file()), key=lambda p: p.stat().st_size)
    pack.write_bytes(pack.read_bytes()[:-1])
    with pytest.raises(Corrupt):
        await view.read_blocks(BLOCKS)
    intact = 0
    for half in (BLOCKS[:100], BLOCKS[100:]):
        try:
            intact += await view.read_blocks(half) == [data_of(block.blob) for block in half]
        except Corrupt:
            continue
    assert intact == 1


async def test_spans_cover_the_backup_in_order(view):
    spans = [span async for span in view.spans()]
    assert len(spans) > 5
    assert [span.first for span in spans] == sorted(span.first for span in spans)
    assert sum(span.versions for span in spans) == len(VERSIONS)
