"""The orphan sweep looks up blocks only with a shard map that is known to be current."""

from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base.blocks import UNKNOWN_OWNER, Owner
from dwd.base.errors import Unavailable
from dwd.meta.freshness import Freshness
from dwd.node.blocks.owner import MetaBlockOwner
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.meta_group import block


async def look_up_after_pause(*, is_replica_serving: bool):
    clock, stored = ManualClock(), block(1)
    freshness = Freshness(Mock(read_index=AsyncMock(), serves=lambda _group: is_replica_serving), clock)
    await freshness.refresh(clock.monotonic() + 1)
    clock.advance(60)
    catalogue = Mock(find=AsyncMock(return_value=Mock(blocks=[Mock(stored=stored)])))
    owner = MetaBlockOwner(Mock(freshness=freshness), catalogue)
    return await owner.rows([(stored.block, Owner(bucket="b", key="k"))], deadline=clock.monotonic() + 1)


async def test_lookup_waits_for_a_confirmation_when_the_process_was_paused() -> None:
    assert await look_up_after_pause(is_replica_serving=True) == {block(1).block: block(1)}


async def test_lookup_fails_when_the_replica_cannot_be_confirmed() -> None:
    with pytest.raises(Unavailable):
        await look_up_after_pause(is_replica_serving=False)


async def test_block_of_an_unknown_owner_is_absent_only_when_every_shard_says_so():
    stored, shards, answers = block(1), [1, 2, 3], {1: [], 2: [], 3: [Mock(stored=block(1))]}

    async def find(group, _blocks, **_):
        if group not in answers:
            raise Unavailable("test.silent", "no leader responds")
        return Mock(blocks=answers[group])

    meta = Mock(freshness=AsyncMock(), shards=lambda: shards, view=Mock(group_of=lambda *_: 1))
    owner, asked = MetaBlockOwner(meta, Mock(find=find)), [(stored.block, UNKNOWN_OWNER)]
    assert await owner.rows(asked, deadline=1) == {stored.block: stored}
    del answers[3]
    with pytest.raises(Unavailable):
        await owner.rows(asked, deadline=1)
    shards.clear()
    with pytest.raises(Unavailable):
        await owner.rows(asked, deadline=1)
