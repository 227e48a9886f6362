"""A client that got no answer sends its request again, with its idempotency key and other blocks."""

from typing import Any

import pytest

from dwd.base.errors import OutcomeUnknown
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.core.shard.queries import GetCounts
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.objects.bodies import ADMIN, Pieces
from tests.support.objects.faults import failing

BLOCKS = 34
"""More than a command names: some are staged."""


async def put(node: ObjectNode) -> Any:
    return await node.service.put(
        ADMIN, "bkt", "k", Pieces(BLOCKS), headers=ObjectHeaders(), idempotency_key="once", deadline=soon()
    )


@pytest.mark.slow
async def test_blocks_of_the_repetition_are_given_up_and_those_of_the_first_request_stay(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        failing(patch, PutObject, OutcomeUnknown("meta.outcome_unknown", "no answer"), after=True)
        with pytest.raises(OutcomeUnknown):
            await put(node)
    stored = set(node.shelf.held)
    info = await put(node)
    assert (info.size, info.replaced) == (len(Pieces(BLOCKS).data), False)
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    assert b"".join([bytes(chunk) async for chunk in reader.chunks()]) == Pieces(BLOCKS).data
    counts = await node.meta.read_group(SHARD, GetCounts(), deadline=soon())
    left = set(node.shelf.held) - stored
    assert counts.objects == 1
    assert len(left) == counts.blocks - BLOCKS, "what was staged is collected through metadata, the rest is gone"


@pytest.mark.slow
async def test_bucket_of_the_same_name_begins_anew(node: ObjectNode) -> None:
    await put(node)
    await node.service.delete(ADMIN, "bkt", "k", deadline=soon())
    await node.service.delete_bucket(ADMIN, "bkt", deadline=soon())
    await node.service.create_bucket(ADMIN, "bkt", deadline=soon())
    await put(node)
    assert (await node.service.head(ADMIN, "bkt", "k", deadline=soon())).key == "k"
