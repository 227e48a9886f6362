"""What the records of concurrent changes say was there before."""

from __future__ import annotations

import asyncio
from pathlib import Path

from dwd.doors.current import serving
from dwd.doors.request import Door, Request
from dwd.doors.seam import Seam
from dwd.objects.documents import keep_document
from dwd.objects.values import Caller
from tests.twins.meta_nodes import soon
from tests.twins.object_node import object_node


async def test_concurrent_changes_of_a_document_form_a_chain(tmp_path: Path) -> None:
    async with object_node(tmp_path) as node:
        await node.service.create_bucket(Caller(user="u", access_key="K", admin=False), "bkt", deadline=soon())

        async def change(document: bytes) -> tuple[str, str]:
            with serving(Seam(), request := Request(door=Door.S3)):
                await keep_document(node.context, "bkt", "cors", document, deadline=soon())
            return request.before, request.after

        after = dict(await asyncio.gather(*map(change, (b"a", b"b", b"c"))))
        assert after[after[after["cors="]]] == f"cors={node.meta.view.documents('bkt')['cors'].decode()}"
