"""Pages of columns, held to the listings of the same shards."""

import asyncio
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.header_format import HeaderParts, encode_header_parts
from dwd.base.versions import Versioning
from dwd.meta import range_scan
from dwd.meta.core.control.rows import shard_key
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.column_scan.queries import ObjectFact, ScanObjects
from dwd.meta.core.shard.commands import DeleteObject, PutObject
from dwd.meta.core.shard.queries import PAGE_BYTES_MAX, ListObjects, ListVersions
from dwd.meta.core.shard.ranges import LAST
from dwd.meta.core.versions import NEWEST
from dwd.objects.core.names import version_name
from tests.support.fakes.meta_group import Group
from tests.support.meta.shards import KEYS, STARTS, Shards

EVERYTHING = ScanObjects(bucket="b", first=b"", end=LAST, facts=(ObjectFact.KEY,))
PUT = PutObject(bucket="b", key="k", bucket_epoch=1, size=1, etag="e", inline=b"x")


@pytest.fixture(scope="module")
def shards(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shards]:
    """Some keys are from before the bucket kept versions, some have several, and some end in a marker."""
    with closing(Shards(tmp_path_factory.mktemp("shards"), STARTS[3])) as made:
        for group in made.groups.values():
            for version in range(group.machine.version() + 1, NEWEST + 1):
                group.send(SetVersion(version=version))
        keys = [*KEYS, "a\0"]
        commands: list[PutObject | DeleteObject] = [replace(PUT, key=key) for key in keys[::2]]
        commands += [replace(PUT, bucket=other) for other in "ac"]
        commands += [replace(PUT, key=key, versioning=Versioning.ENABLED) for key in keys[::3] * 3]
        commands += [DeleteObject(bucket="b", key=k, bucket_epoch=1, versioning=Versioning.ENABLED) for k in keys[::5]]
        for command in commands:
            made.groups[made.client.view.group_of(command.bucket, command.key)].send(command)
        yield made


async def scanned(shards: Shards, first: ScanObjects) -> list[tuple[str, ...]]:
    found: list[tuple[str, ...]] = []
    query: ScanObjects | None = first
    while query is not None:
        page, query = await range_scan.next_page(shards.client, replace(query, limit=first.limit), deadline=0)
        if page.rows:
            found += zip(*(map(bytes.decode, column.split(b"\xff")) for column in page.columns), strict=True)
    return found


@pytest.mark.parametrize("limit", [1, 2, 5, 1000])
def test_scan_gives_what_listings_give_whatever_the_size_of_pages(shards: Shards, limit: int) -> None:
    facts = (ObjectFact.KEY, ObjectFact.VERSION, ObjectFact.IS_LATEST, ObjectFact.IS_DELETE_MARKER)
    objects = asyncio.run(shards.client.list_objects(ListObjects(bucket="b"), deadline=0)).objects
    versions = asyncio.run(shards.client.list_versions(ListVersions(bucket="b"), deadline=0)).versions
    listed = [(v.key, version_name(v.version), str(int(v.latest)), str(int(v.marker))) for v in versions]

    latest = asyncio.run(scanned(shards, replace(EVERYTHING, facts=facts, limit=limit)))
    every = asyncio.run(scanned(shards, replace(EVERYTHING, facts=facts, limit=limit, versions=True)))

    assert every == listed
    assert latest == [row for row in listed if row[2:] == ("1", "0")]
    assert [row[0] for row in latest] == [row.key for row in objects]


def test_scan_asks_only_the_shards_of_its_range(shards: Shards) -> None:
    shards.asked.clear()

    found = asyncio.run(scanned(shards, replace(EVERYTHING, first=b"t/a", end=b"t/b")))

    assert all(key.startswith("t/a") for (key,) in found)
    assert shards.asked == [2]


def test_scan_leaves_out_the_rows_that_a_shard_has_still_to_trim(tmp_path: Path) -> None:
    """The map gives the second shard a part of the keys, and its database has a copy of all."""
    with closing(Shards(tmp_path, (b"", shard_key("b", "m")))) as split:
        for group in split.groups.values():
            for key in "amz":
                group.send(replace(PUT, key=key))

        assert asyncio.run(scanned(split, replace(EVERYTHING, versions=True))) == [("a",), ("m",), ("z",)]


def test_headers_are_told_as_cells_unless_their_key_is_the_customers(shard: Group) -> None:
    headers = encode_header_parts(
        HeaderParts("a/b", {}, {"m": 'ä"\0'}, {"tags": {"t": ""}, "class": "COLD", "access": "x"})
    )
    shard.send(replace(PUT, key="d/told", headers=headers))
    shard.send(replace(PUT, key="plain"))
    shard.send(replace(PUT, key="sealed", headers=headers, sealing=b"\1\3rest"))
    facts = (ObjectFact.PREFIX, ObjectFact.CONTENT_TYPE, ObjectFact.METADATA, ObjectFact.TAGS, ObjectFact.STORAGE_CLASS)

    page = shard.ask(replace(EVERYTHING, facts=facts, secret=b"\1\3"))

    assert [column.split(b"\xff") for column in page.columns] == [
        [b"d/", b"", b""],
        [b"a/b", b"application/octet-stream", b"\xfe"],
        [b'\xfdm\xfd\xc3\xa4"\0', b"", b"\xfe"],
        [b"\xfdt\xfd", b"", b"\xfdt\xfd"],
        [b"COLD", b"STANDARD", b"COLD"],
    ]


def test_page_is_cut_when_its_rows_are_large(shard: Group) -> None:
    for number in range(100):
        shard.send(replace(PUT, key=f"{number:03}", headers=encode_header_parts(HeaderParts("t" * 8000, {}, {}, {}))))

    page = shard.ask(replace(EVERYTHING, facts=(ObjectFact.HEADERS,) * 6))

    assert sum(map(len, page.columns)) <= PAGE_BYTES_MAX
    assert (page.more, page.first) == (True, b"%03d\0" % (page.rows - 1))
