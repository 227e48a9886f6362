"""Pages end before they outgrow a message between nodes, and the next one goes on where they ended."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from dwd.base.ids import Stamp
from dwd.base.versions import Versioning
from dwd.meta.core.shard import read_aging, read_objects, read_uploads
from dwd.meta.core.shard.commands import AgedVersions, CreateUpload
from dwd.meta.core.shard.queries import ListObjects, ListUploads, ListVersions
from tests.support.fakes.meta_group import Group
from tests.support.meta.versions import newest, put

HEADERS = b"h" * 1_000
KEYS = [f"k{number}" for number in range(10)]


@pytest.fixture
def shard(tmp_path: Path) -> Iterator[Group]:
    group = newest(tmp_path)
    yield group
    group.close()


def listed(shard: Group, after: Any) -> tuple[list[str], Any]:
    page = shard.ask(ListObjects(bucket="b", after=after or ""))
    return [row.key for row in page.objects], page.next_after


def versions(shard: Group, after: Any) -> tuple[list[str], Any]:
    key, version = after or ("", 0)
    page = shard.ask(ListVersions(bucket="b", after_key=key, after_version=version))
    return [row.key for row in page.versions], (page.next_key, page.next_version) if page.truncated else None


def uploads(shard: Group, after: Any) -> tuple[list[str], Any]:
    key, upload = after or ("", "")
    page = shard.ask(ListUploads(bucket="b", after_key=key, after_upload=upload))
    last = page.uploads[-1]
    return [row.key for row in page.uploads], (last.key, last.upload) if page.truncated else None


def aged(shard: Group, after: Any) -> tuple[list[str], Any]:
    kept, key, stamp = after or (False, "", 0)
    query = AgedVersions(bucket="b", prefix="", before=Stamp(1 << 62), kept=kept, after_key=key, after_stamp=stamp)
    page = shard.ask(query)
    on = (kept, page.next_key, page.next_stamp) if page.more else None if kept else (True, "", 0)
    return [one.object.key for one in page.versions], on


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.ENABLED])
@pytest.mark.parametrize("ask", [listed, versions, uploads, aged])
def test_page_ends_when_it_grows_too_long(
    shard: Group, monkeypatch: pytest.MonkeyPatch, ask: Callable[[Group, Any], tuple[list[str], Any]], versioning: Any
) -> None:
    for module in (read_aging, read_objects, read_uploads, read_objects):
        monkeypatch.setattr(module, "PAGE_BYTES_MAX", 2_500)
    for number, key in enumerate(KEYS):
        shard.send(put(key, headers=HEADERS, versioning=versioning))
        shard.send(CreateUpload(bucket="b", key=key, bucket_epoch=1, upload=f"{number:032x}", headers=HEADERS))
    found: list[str] = []
    after = None
    while True:
        keys, after = ask(shard, after)
        assert len(keys) <= 3
        found += keys
        if not after:
            break
    assert found == KEYS
