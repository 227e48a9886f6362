"""Blocks that are stored anew while somebody reads, and buckets that change their policy while somebody writes."""

import pytest

from dwd.base.errors import Corrupt, DwError
from dwd.base.limits import BLOCK_BYTES
from dwd.base.policy import Policy
from dwd.meta.core.control.commands import SetBucketDocument, SetBucketPolicy
from dwd.meta.core.control.documents import ENABLED, VERSIONING
from dwd.meta.core.shard.commands import UnsealBucket
from dwd.objects.values import CopySource, ObjectHeaders, VersionRequest
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.objects.bodies import ADMIN, Pieces
from tests.support.objects.shared_blocks import move, rows


async def test_a_reader_goes_on_when_blocks_are_stored_anew_under_its_hands(node: ObjectNode) -> None:
    body = Pieces(4)
    await node.service.put(ADMIN, "bkt", "k", body, headers=ObjectHeaders(), deadline=soon())
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    received, moved = b"", False
    async for piece in reader.chunks():
        received += bytes(piece)
        if not moved and len(received) >= BLOCK_BYTES:
            moved = True
            for old in await rows(node):
                await move(node, old)
    assert received == body.data


async def test_a_reader_is_told_when_its_object_was_replaced_and_collected(node: ObjectNode) -> None:
    await node.service.put(ADMIN, "bkt", "k", Pieces(4), headers=ObjectHeaders(), deadline=soon())
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    await node.service.put(ADMIN, "bkt", "k", Pieces(2), headers=ObjectHeaders(), deadline=soon())
    for block in list(node.shelf.held)[:4]:
        del node.shelf.held[block]
    with pytest.raises(Corrupt):
        _ = [piece async for piece in reader.chunks()]


async def set_policy(node: ObjectNode, profile: str) -> None:
    epoch = (await node.meta.control(SetBucketPolicy(name="bkt", profile=profile), deadline=soon())).count
    for group in node.meta.holders("bkt"):
        await node.meta.shard(group, UnsealBucket(bucket="bkt", bucket_epoch=epoch), deadline=soon())


@pytest.mark.slow
@pytest.mark.parametrize("blocks", [2, 34])
async def test_a_write_that_began_before_the_policy_changed_says_what_its_blocks_should_be(
    node: ObjectNode, blocks: int
) -> None:
    body = Pieces(blocks)
    chunks = body.chunks

    async def changing() -> object:
        async for chunk in chunks():
            if body.taken == 2:
                await set_policy(node, "rs-6-3")
            yield chunk

    body_with_change = _Body(body, changing)
    await node.service.put(ADMIN, "bkt", "k", body_with_change, headers=ObjectHeaders(), deadline=soon())
    assert {row.wanted for row in await rows(node)} == {"rs-6-3"}
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    assert b"".join([bytes(piece) async for piece in reader.chunks()]) == body.data


class _Body:
    def __init__(self, body: Pieces, chunks: object) -> None:
        self._body, self.chunks = body, chunks
        self.length = None

    def checksum(self) -> None:
        return None


async def test_a_write_that_began_before_versions_were_kept_destroys_none(node: ObjectNode) -> None:
    """Control has the change already, the shard was not told yet."""
    body, kept = Pieces(2), Pieces(1)
    command = SetBucketDocument(bucket="bkt", kind=VERSIONING, document=ENABLED, fenced=True)

    async def changing() -> object:
        async for chunk in body.chunks():
            if body.taken == 2:
                await node.meta.control(command, deadline=soon())
                await node.service.put(ADMIN, "bkt", "k", kept, headers=ObjectHeaders(), deadline=soon())
            yield chunk

    await node.service.put(ADMIN, "bkt", "k", _Body(body, changing), headers=ObjectHeaders(), deadline=soon())
    page = await node.service.list_versions(ADMIN, VersionRequest(bucket="bkt"), deadline=soon())
    assert [found.object.size for found in page.versions] == [len(body.data), len(kept.data)]


async def test_new_writes_follow_the_policy_at_once(node: ObjectNode) -> None:
    await set_policy(node, "rs-6-3")
    await node.service.put(ADMIN, "bkt", "k", Pieces(1), headers=ObjectHeaders(), deadline=soon())
    assert node.shelf.policies == [Policy(profile="rs-6-3")]
    assert {row.wanted for row in await rows(node)} == {""}


async def test_a_copy_into_another_bucket_has_its_own_blocks(node: ObjectNode) -> None:
    body = Pieces(1)
    await node.service.put(ADMIN, "bkt", "k", body, headers=ObjectHeaders(), deadline=soon())
    await node.service.create_bucket(ADMIN, "other", policy=Policy(profile="replica-2"), deadline=soon())
    for bucket, made in (("bkt", 1), ("other", 2)):
        await node.service.copy(ADMIN, CopySource(bucket="bkt", key="k"), bucket, "copy", deadline=soon())
        assert len(node.shelf.held) == made
    assert node.shelf.policies[-1] == Policy(profile="replica-2")


async def test_a_bucket_is_refused_when_its_profile_is_not_one(node: ObjectNode) -> None:
    with pytest.raises(DwError) as refused:
        await node.service.create_bucket(ADMIN, "odd", policy=Policy(profile="raid7"), deadline=soon())
    assert refused.value.code == "blocks.unknown_profile"
