"""Listings do little for each row, and yield often if rows have as much to read as they can have."""

import asyncio
import cProfile
from typing import Any

import pytest

from dwd.api.s3.core.versions import read_versions_query, versions_document
from dwd.base.ids import LogIndex, Stamp
from dwd.base.versions import Versioning
from dwd.base.work import run_to_completion
from dwd.base.writers import UNKNOWN
from dwd.meta.core.shard.queries import ListAnswer, UploadsAnswer, VersionsAnswer
from dwd.meta.core.shard.rows import ObjectRow, UploadRow
from dwd.objects.attribution import identify_writer
from dwd.objects.bodies import GivenBody
from dwd.objects.core.headers import encode_headers
from dwd.objects.values import ListRequest, ObjectHeaders, VersionRequest
from tests.support.fakes.loop_watch import in_short_turns
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.objects.bodies import ADMIN

ROWS = 1_000
VERSIONS = 100
CALLS_PER_VERSION_MAX = 45
"""A version takes about 42, including built-in functions."""
HEADERS = encode_headers(ObjectHeaders(storage_class="GLACIER", user={str(number): "" for number in range(700)}))
OBJECT = ObjectRow(
    bucket="bkt",
    key="k",
    size=0,
    etag="",
    modified=Stamp(0),
    changed=LogIndex(1),
    headers=HEADERS,
    checksum="",
    part_count=0,
    manifest=0,
    inline_bytes=0,
)
UPLOAD = UploadRow(bucket="bkt", key="k", upload="0" * 32, initiated=Stamp(0), headers=HEADERS, checksum="")


@pytest.mark.slow
async def test_listing_objects_with_hundreds_of_headers_holds_nobody_up(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers: dict[str, Any] = {
        "list_objects": ListAnswer(objects=(OBJECT,) * ROWS, prefixes=(), truncated=False, next_after=""),
        "list_versions": VersionsAnswer(
            versions=(OBJECT,) * ROWS, prefixes=(), truncated=False, next_key="", next_version=0
        ),
        "list_uploads": UploadsAnswer(uploads=(UPLOAD,) * ROWS, prefixes=(), truncated=False),
    }
    for name, answer in answers.items():

        async def answered(_query: object, *, deadline: float, answer: Any = answer) -> Any:
            return answer

        monkeypatch.setattr(node.meta, name, answered)
    objects, versions, uploads = await in_short_turns(
        lambda: asyncio.gather(
            node.service.list(ADMIN, ListRequest(bucket="bkt"), deadline=soon()),
            node.service.list_versions(ADMIN, VersionRequest(bucket="bkt"), deadline=soon()),
            node.service.list_uploads(ADMIN, "bkt", deadline=soon()),
        )
    )
    assert (len(objects.objects), len(versions.versions), len(uploads.uploads)) == (ROWS, ROWS, ROWS)
    assert {one.storage_class for one in uploads.uploads} == {"GLACIER"}


async def test_listed_version_takes_few_calls_from_row_to_xml(node: ObjectNode) -> None:
    async def count_calls(limit: int) -> int:
        query = read_versions_query("bkt", {"max-keys": str(limit)})
        with cProfile.Profile() as profile:
            page = await node.service.list_versions(ADMIN, query.wanted, deadline=soon())
            document = run_to_completion(versions_document(query, page, "ann"))
        assert document.count(b"<Version>") == limit
        return sum(entry.callcount for entry in profile.getstats())

    await node.service.set_versioning(ADMIN, "bkt", Versioning.ENABLED, deadline=soon())
    for _ in range(VERSIONS + 1):
        await node.service.put(ADMIN, "bkt", "k", GivenBody(b"x"), headers=ObjectHeaders(), deadline=soon())
    of_one = min([await count_calls(1) for _ in range(3)])
    of_all = min([await count_calls(VERSIONS + 1) for _ in range(3)])
    assert (of_all - of_one) // VERSIONS <= CALLS_PER_VERSION_MAX


async def test_listed_version_names_its_writer(node: ObjectNode) -> None:
    await node.service.put(ADMIN, "bkt", "k", GivenBody(b"x"), headers=ObjectHeaders(), deadline=soon())
    (version,) = (await node.service.list_versions(ADMIN, VersionRequest(bucket="bkt"), deadline=soon())).versions
    assert version.writer == identify_writer(ADMIN) != UNKNOWN
