"""Sorted listings, and archives of folders."""

from dataclasses import replace
from io import BytesIO
from urllib.parse import parse_qsl
from zipfile import ZIP_DEFLATED, ZipFile, is_zipfile

import pytest

from dwd.api.console.page import Arguments
from dwd.api.console.pages import archives, listing
from dwd.api.s3.exchange import Reply
from dwd.base.errors import Busy, InvalidArgument, NotFound, PermissionDenied, Unavailable
from dwd.objects.s3client.core.answers import ListedVersion


def make_lister(keys):
    entries = [ListedVersion(key=key, version="", modified_unix_ms=0, size=size) for size, key in enumerate(keys)]

    async def list_keys(after, _version, limit):
        end = int(after or 0) + limit
        return listing.Listing(entries=entries[end - limit : end], next_key=str(end) if entries[end:] else "")

    return list_keys


async def start_archive(*keys):
    async def read(key):
        if error := {"f/denied": PermissionDenied, "f/down": Unavailable}.get(key):
            raise error("test.failed", "no")
        return Reply(body=key.encode())

    return (await archives.download_folder("b", "f/", make_lister(keys), read, lambda error: error.message)).stream


async def save(stream, file):
    async for chunk in stream:
        file.writelines(chunk if isinstance(chunk, list) else [chunk])
    return file


async def test_sorting_covers_more_than_the_first_page():
    rows = await listing.load_rows("", Arguments(sort="-size"), make_lister(map(str, range(2_500))))
    assert (rows.rows[0].size, rows.batch_size) == (2_499, 0)
    with pytest.raises(InvalidArgument):
        await listing.load_rows("", Arguments(sort="owner"), make_lister([]))


async def test_filter_pages_through_a_large_folder_and_says_that_it_is_partial():
    keys, seen, later = [f"É1/e\u0301{number}" for number in range(10_300)], [], "?prefix=É1/&filter=É1"
    list_keys = make_lister(keys)
    while later:
        rows = await listing.load_rows("", Arguments(parse_qsl(later[1:])), list_keys)
        assert rows.batch_size == listing.SCANNED_MAX
        seen, later = seen + [entry.key for entry in rows.rows], rows.later
    assert seen == [key for key in keys if "\u03011" in key]


async def test_pages_have_folders_first_a_position_and_a_way_back():
    list_objects = make_lister(["f/", *(f"f/{number:04}" for number in range(1, 3_000))])

    async def list_keys(after, version, limit):
        return replace(await list_objects(after, version, limit), prefixes=[f"f/{after}x/"])

    first = await listing.load_rows("", Arguments(prefix="f/"), list_keys)
    assert first.rows[:3] == ["f/1000x/", "f/2000x/", "f/x/"]
    assert first.rows[3].key == "f/0001"  # the folder's own marker is left out
    second = await listing.load_rows("", Arguments(parse_qsl(first.later[1:])), list_keys)
    assert (second.caption, second.earlier) == ("101 to 200 of 3,002", "?prefix=f%2F")


async def test_archive_suits_systems_that_ignore_case_and_readers_of_streams():
    archive = ZipFile(await save(await start_archive("f/A.txt", "f/a.txt"), BytesIO()))
    assert [(info.filename, info.compress_type) for info in archive.infolist()] == [
        ("f/A.txt", ZIP_DEFLATED),
        ("f/a (1).txt", ZIP_DEFLATED),
    ]


async def test_archive_unpacks_every_object_inside_its_folder(tmp_path):
    keys = ["f/../../x", "f/_/_/x", "f//etc", "f/a", "f/a/b", "f/..\\y", "f/n\0a", "f/n\0b", "f/data/", "f/.."]
    with ZipFile(await save(await start_archive(*keys, "f/denied"), BytesIO())) as archive:
        assert not [name for name in archive.namelist() if "\\" in name or {"..", ""} & set(name.split("/"))]
        archive.extractall(tmp_path)
    assert sorted(path.read_text() for path in (tmp_path / "f").rglob("*") if path.is_file()) == sorted(keys)
    assert (tmp_path / archives.OMISSIONS).read_text() == "Not in this archive: 1 of 11 objects.\n\n'f/denied': no\n"


async def test_archive_has_no_end_after_an_outage():
    stream, file = await start_archive("f/a", "f/down"), BytesIO()
    with pytest.raises(Unavailable):
        await save(stream, file)
    assert b"f/a" in file.getvalue()
    assert not is_zipfile(file)


async def test_archive_is_refused_before_its_first_byte(monkeypatch):
    monkeypatch.setattr(archives, "OBJECTS_MAX", 2)
    monkeypatch.setattr(archives, "NODE_OBJECTS_MAX", 3)
    running = await start_archive("f/a", "f/b")
    for keys, error in (("", NotFound), (["f/denied"], PermissionDenied), ("abc", InvalidArgument), ("ab", Busy)):
        with pytest.raises(error):
            await start_archive(*keys)
    await running.aclose()
    assert is_zipfile(await save(await start_archive("f/a", "f/b"), BytesIO()))
