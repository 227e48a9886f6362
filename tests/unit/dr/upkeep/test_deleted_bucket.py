"""A bucket that is deleted before the archiver has seen its key costs the other buckets nothing."""

from __future__ import annotations

from dwd.dr.backup.tracks import tracks
from dwd.objects.bodies import GivenBody
from dwd.objects.values import ObjectHeaders
from tests.twins.meta_nodes import soon
from tests.twins.regions import USER
from tests.unit.dr.upkeep.conftest import Keep


async def test_archive_goes_on_when_a_bucket_came_and_went_unseen(keep: Keep) -> None:
    await keep.retain(continuous=True)
    first, objects = await keep.back_up("a"), keep.node.node.service
    await objects.create_bucket(USER, "brief", deadline=soon())
    await objects.put(USER, "brief", "k", GivenBody(b"bytes"), headers=ObjectHeaders(), deadline=soon())
    await objects.delete(USER, "brief", "k", deadline=soon())
    await objects.delete_bucket(USER, "brief", deadline=soon())

    last = await keep.ship("b")

    assert last > first
    assert await keep.restorable() == [first, last]
    assert "brief/'k'" in (await tracks(keep.parts).find("p")).value.loss.names
