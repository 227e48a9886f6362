"""Listings whose every row has as much to read as rows can have."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from dwd.base.ids import LogIndex, Stamp
from dwd.meta.core.shard.queries import ListAnswer, UploadsAnswer, VersionsAnswer
from dwd.meta.core.shard.rows import ObjectRow, UploadRow
from dwd.objects.core.headers import encode_headers
from dwd.objects.values import ListRequest, ObjectHeaders, VersionRequest
from tests.support.fakes.loop_watch import in_short_turns
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.objects.bodies import ADMIN

ROWS = 1_000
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
