"""An answer that is not understood never counts as "absent", "empty" or "done".

Source: AWS S3 API Reference, HeadObject (a 404 names no reason) and ListObjectsV2 (a 200 may hold invalid XML).
The other answers are made-up faults of servers and proxies.
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

import pytest

from dwd.base.errors import Corrupt, DwError, NotFound
from dwd.features.backup.repository.targets.s3 import S3Target
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core import paging
from tests.contract.remote_bucket_contract import Given, code_of, listed
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.mirror_site import prune
from tests.support.fakes.scripted_server import MODIFIED, Scripted, error, scripted
from tests.support.fakes.two_sides import TwoSides, fill
from tests.support.s3.responses import PARTS, a_page, an_object

PAGE = Scripted(body=b"<html/>", headers={"content-type": "text/html", "etag": '"5f-7"', "last-modified": MODIFIED})
UNCLEAR = (PAGE, replace(PAGE, status=404), Scripted(status=404), Scripted(status=416), error("Odd", status=200))
CALLS: dict[str, Callable[[HttpBucket], Awaitable[Any]]] = {
    "find": lambda bucket: bucket.find("k"),
    "open": lambda bucket: bucket.open("k"),
    "list": listed,
    "put": lambda bucket: bucket.put("k", Given(b"x")),
    "complete": lambda bucket: bucket.complete_upload("k", "u", PARTS),
    "abort": lambda bucket: bucket.abort_upload("k", "u"),
    "lock": lambda bucket: bucket.has_object_lock(),
    "retain": lambda bucket: bucket.retain("k", 4_000_000_000_000),
    "hold": lambda bucket: bucket.set_legal_hold("k", held=True),
}


def listing(inside: str) -> Scripted:
    return Scripted(body=f"<ListBucketResult>{inside}</ListBucketResult>".encode())


@pytest.mark.parametrize("answer", UNCLEAR)
async def test_every_call_fails_when_the_answer_is_not_that_of_s3(answer: Scripted) -> None:
    async with scripted([answer]) as (bucket, _):
        for name, call in CALLS.items():
            assert not (await code_of(call(bucket), DwError)).startswith("remote.no_"), name
        with pytest.raises(DwError) as caught:
            await S3Target(bucket, "").get("k", 1, 1)
        assert not isinstance(caught.value, Corrupt), "a backup would count the file as damaged"


async def test_missing_bucket_is_not_taken_for_a_missing_key() -> None:
    async with scripted([error("NoSuchBucket", status=404)]) as (bucket, _):
        assert await code_of(bucket.find("k"), NotFound) == "remote.no_such_bucket"


async def test_file_does_not_count_as_stored_when_its_condition_fails_without_cause() -> None:
    absent = error("NoSuchKey", status=404)
    async with scripted([Scripted(status=412), absent, absent] * 6) as (bucket, _):
        assert await code_of(S3Target(bucket, "").put("k", [b"x"]), DwError) == "remote.condition_refused"


@pytest.mark.parametrize(
    "pages",
    [
        [listing("")],
        [listing("<IsTruncated>perhaps</IsTruncated>")],
        [listing("<IsTruncated>false</IsTruncated><KeyCount>2</KeyCount>")],
        [listing("<IsTruncated>false</IsTruncated><CommonPrefixes><Prefix>a/</Prefix></CommonPrefixes>")],
        [a_page("a", more="t"), a_page(more="-")],
        [a_page("abc"[number % 3], more=f"t{number}") for number in range(12)],
        [a_page(more=f"t{number}") for number in range(12)],
    ],
)
async def test_listing_fails_when_it_is_cut_or_loops(pages: list[Scripted], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(paging, "EMPTY_PAGES_MAX", 5)
    async with scripted([*pages, a_page("z")]) as (bucket, _):
        assert await code_of(listed(bucket), Corrupt) == "remote.malformed_answer"


@pytest.mark.parametrize("asked", [{"after": "a"}, {"prefix": "b"}])
async def test_listing_fails_when_the_server_ignores_its_bounds(asked: dict[str, str]) -> None:
    async with scripted([a_page("a")]) as (bucket, _):
        assert await code_of(listed(bucket, **asked), Corrupt) == "remote.malformed_answer"


async def test_download_fails_when_other_bytes_come_than_were_asked_for() -> None:
    async with scripted([an_object(b"01", status=206, content_range="bytes 0-1/9")]) as (bucket, _):
        assert await code_of(bucket.open("k", wanted=ByteRange(start=2, end=4)), Corrupt) == "remote.malformed_answer"
        assert await code_of(bucket.open("k", etag="e", wanted=ByteRange(start=0, end=2)), DwError) == "remote.changed"


async def test_mirror_names_an_object_that_the_server_does_not_delete() -> None:
    source = (await TwoSides(ManualClock()).open()).near
    await fill(source, {"a": b"1"})
    kept = Scripted(body=b"<DeleteResult><Error><Key>k</Key><Code>AccessDenied</Code></Error></DeleteResult>")
    async with scripted([a_page("k"), kept, a_page()]) as (bucket, _):
        tally = await prune(source, bucket)
    assert (tally.deleted, [one.key for one in tally.troubles]) == (0, ["k"])
