"""The count of a failover's loss, if keys are written again or a shard is split between two of its reads."""

from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from dwd.base.failovers import LossBasis
from dwd.base.ids import JobId, NodeId, stamp_ms
from dwd.base.versions import NULL_VERSION
from dwd.cluster.sharding.resharder import Resharder
from dwd.meta.core.control.commands import BeginResharding
from dwd.meta.core.control.rows import shard_key
from dwd.meta.core.shard.replication import anti_entropy
from dwd.meta.core.shard.replication.commands import AdvanceFeed
from dwd.meta.core.shard.replication.queries import FindEntries, SurveyPending
from dwd.meta.core.shard.replication.rows import Debt, SharedEntry, Slot
from dwd.meta.core.shard.resharding.commands import CloseShard, TrimShard
from dwd.regions.failover import loss_counter
from dwd.regions.failover.auto_failover import AutoFailover
from dwd.regions.replication.receiver import find_entries
from dwd.regions.replication.sender import Sender
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, Site, World, federation, later
from tests.support.fakes.waiting import until
from tests.support.regions.failover import Run, charter, own

pytestmark = pytest.mark.slow
LOST = "abcde"
EXACT = (LossBasis.EXACT, len(LOST), len(LOST))


@pytest.fixture
async def paused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    """Regions that send and count only when told to."""
    monkeypatch.setattr(anti_entropy, "PAGE_ROWS", 2)
    monkeypatch.setattr(AutoFailover, "idle_seconds", 0.1)
    async with federation(tmp_path, "eu", "us") as world:
        world.sites[0].workers.pause(AutoFailover.name)
        for site in world.sites:
            site.workers.pause(Sender.name)
        yield world


@pytest.fixture
async def fenced(paused: World) -> World:
    """The region eu is fenced, and has yet to count its writes of one byte to LOST."""
    for key in LOST:
        await paused.sites[0].put(key, b"x")
    await fence(paused)
    return paused


async def fence(world: World) -> None:
    eu, us = world.sites
    await Run(us, "fence", region="eu").whole(force=True)
    await until(lambda: own(eu).epoch == 2)


async def send(source: Site, target: Site, key: str) -> None:
    """Delivers the key's current version, and leaves it in the backlog."""
    replicator = source.parts.sender.make_replicator(target.region, source.meta.view.bucket(BUCKET))
    await replicator.send_version(Slot(key=key, name=NULL_VERSION))


async def write_times(site: Site, key: str, count: int) -> list[int]:
    """Writes the key `count` times, and returns when."""
    times = []
    for _ in range(count):
        await site.put(key, b"x")
        times.append(stamp_ms((await read_entry(site, key)).register.dot))
    return times


async def read_entry(site: Site, key: str) -> SharedEntry:
    slot = Slot(key=key, name=NULL_VERSION)
    return (await find_entries(site.meta, BUCKET, [slot], deadline=soon()))[slot]


async def pass_key(world: World, key: str, *, is_queued: bool = False) -> None:
    """Moves eu's feed past the key, as the sender does after it has delivered or queued it."""
    eu, us = world.sites
    if not is_queued:
        await send(eu, us, key)
    ((cursor,),), entry = eu.rows(f"SELECT cursor FROM feeds WHERE bucket = '{BUCKET}'"), await read_entry(eu, key)
    owed = (Debt(slot=entry.slot, changed=entry.changed),) if is_queued else ()
    advance = AdvanceFeed(bucket=BUCKET, region=us.region.number, after=cursor, until=entry.changed, owed=owed)
    await eu.meta.shard(SHARD, advance, deadline=soon())


def disturb(site: Site, kind: type, action: Callable[[int], Awaitable[None]], patch: pytest.MonkeyPatch) -> list[Any]:
    """Runs `action` before each query of this kind, with the number of earlier ones. Returns the list of them."""
    read_group, queries = site.meta.read_group, []

    async def read(group: Any, query: Any, *, deadline: float) -> Any:
        if isinstance(query, kind):
            queries.append(query)
            await action(len(queries) - 1)
        return await read_group(group, query, deadline=deadline)

    patch.setattr(site.meta, "read_group", read)
    return queries


async def replicate_write(world: World, key: str) -> None:
    eu, us = world.sites
    await us.put(key, b"from us")
    await send(us, eu, key)
    assert await eu.get(key) == b"from us"


async def split(site: Site, key: str) -> None:
    meta, node = site.meta, NodeId(1)
    begin = BeginResharding(job=JobId(1), parents=(SHARD,), cut=shard_key(BUCKET, key), voters=(node,))
    await meta.control(begin, deadline=soon())
    resharder = Resharder(node=node, host=site.node.groups.host, databases=meta._databases, meta=meta, clock=CLOCK)

    async def advance() -> Any:
        await meta.refresh_view(deadline=soon())
        (change,) = meta.view.topology().shard_map.reshardings
        await resharder._advance_voter(change)
        return change

    while not (change := await advance()).ready:
        pass
    await meta.shard(SHARD, CloseShard(resharding=change.id, voters=(node,)), deadline=soon())
    while not (await advance()).published:
        pass


async def trim(site: Site) -> None:
    for shard in site.meta.holders(BUCKET):
        while (await site.meta.shard(shard, TrimShard(limit=100), deadline=soon())).more:
            pass


async def count(world: World) -> tuple[LossBasis, int, int]:
    eu, us = world.sites
    eu.workers.resume(AutoFailover.name)
    await until(lambda: charter(us).failovers[0].is_risk_known)
    record = charter(us).failovers[0]
    return record.loss_basis, record.risk.operations, record.risk.bytes


@pytest.mark.parametrize("page", range(4))
async def test_writes_that_are_overwritten_during_the_count_are_counted_once(fenced, monkeypatch, page):
    async def overwrite(number: int) -> None:
        for key in LOST if number == page else ():
            await replicate_write(fenced, key)

    queries = disturb(fenced.sites[0], SurveyPending, overwrite, monkeypatch)
    assert await count(fenced) == EXACT
    assert len(queries) > page


async def test_count_ends_although_a_write_arrives_before_every_page(fenced, monkeypatch):
    disturb(fenced.sites[0], SurveyPending, lambda number: replicate_write(fenced, LOST[number % 5]), monkeypatch)
    assert await count(fenced) == EXACT


@pytest.mark.parametrize(("remembered", "expected"), [(5, EXACT), (4, (LossBasis.UPPER_BOUND, 6, 6))])
async def test_count_of_more_versions_than_it_remembers_is_an_upper_bound(fenced, monkeypatch, remembered, expected):
    async def overwrite(number: int) -> None:
        for key in "ae" if number == 4 else ():
            await replicate_write(fenced, key)

    await replicate_write(fenced, "unrelated")  # fills the page of e, so that another page follows
    monkeypatch.setattr(loss_counter, "REMEMBERED_MAX", remembered, raising=False)
    disturb(fenced.sites[0], SurveyPending, overwrite, monkeypatch)
    assert await count(fenced) == expected


@pytest.mark.parametrize("page", [0, 2, 3])
async def test_split_between_the_lookup_of_a_shard_and_its_read_restarts_the_count(fenced, monkeypatch, page):
    eu = fenced.sites[0]

    async def reshard(number: int) -> None:
        if number == page:
            await split(eu, "c")
        elif number == page + 2:  # the previous read met a shard that still had its sibling's rows
            await trim(eu)

    disturb(eu, SurveyPending, reshard, monkeypatch)
    assert await count(fenced) == EXACT
    assert len(eu.meta.holders(BUCKET)) == 2


@pytest.mark.parametrize("region", [0, 1])
async def test_split_of_either_region_while_the_target_is_asked_restarts_the_count(fenced, monkeypatch, region):
    site = fenced.sites[region]

    async def reshard(number: int) -> None:
        if number == 1:
            await split(site, "c")
            await trim(site)

    disturb(fenced.sites[1], FindEntries, reshard, monkeypatch)
    assert await count(fenced) == EXACT
    assert len(site.meta.holders(BUCKET)) == 2


@pytest.mark.parametrize("is_overwritten", [False, True])
@pytest.mark.parametrize("ends_with_deletion", [False, True])
async def test_rpo_begins_with_the_first_of_several_lost_writes_of_a_key(paused, is_overwritten, ends_with_deletion):
    eu, us = paused.sites
    times = await write_times(eu, "status", 3)
    if ends_with_deletion:
        await eu.delete("status")
    await fence(paused)
    if is_overwritten:
        await replicate_write(paused, "status")
    assert await count(paused) == (LossBasis.EXACT, 1, 0 if ends_with_deletion else 1)
    risk = charter(us).failovers[0].risk
    assert abs(risk.oldest_unix_ms - times[0]) <= 1
    assert risk.rpo_ms >= times[-1] - times[0] - 1


@pytest.mark.parametrize("is_overwritten", [False, True])
@pytest.mark.parametrize(("lost", "basis"), [(1, LossBasis.EXACT), (3, LossBasis.UPPER_BOUND)])
async def test_rpo_of_a_key_that_was_written_while_it_was_sent_is_never_too_short(paused, lost, basis, is_overwritten):
    eu, us = paused.sites
    (received,) = await write_times(eu, "status", 1)
    await send(eu, us, "status")
    times = await write_times(eu, "status", lost)
    await fence(paused)
    if is_overwritten:
        await replicate_write(paused, "status")
    assert await count(paused) == (basis, 1, 1)
    assert charter(us).failovers[0].risk.oldest_unix_ms - (times[0] if lost == 1 else received) in {0, 1}


@pytest.mark.parametrize("fate", ["in the feed", "queued", "queued, and written again"])
async def test_rpo_begins_before_a_later_key_that_was_delivered(paused, fate):
    eu, us = paused.sites
    await eu.put("status", b"x")
    await pass_key(paused, "status")
    (first,) = await write_times(eu, "status", 1)
    await later()
    await eu.put("other", b"x")
    await eu.put("status", b"x")
    await pass_key(paused, "other")
    if fate != "in the feed":
        await pass_key(paused, "status", is_queued=True)
    if is_again := fate.endswith("again"):
        await eu.put("status", b"x")
    await fence(paused)
    assert await count(paused) == (LossBasis.ESTIMATE if is_again else LossBasis.EXACT, 1, 1)
    assert is_again or abs(charter(us).failovers[0].risk.oldest_unix_ms - first) <= 1


async def test_rpo_that_may_begin_with_the_write_of_another_region_is_an_upper_bound(paused):
    await replicate_write(paused, "status")
    await write_times(paused.sites[0], "status", 2)
    await fence(paused)
    assert await count(paused) == (LossBasis.UPPER_BOUND, 1, 1)


async def test_write_that_the_source_had_received_does_not_extend_the_rpo(paused):
    eu, us = paused.sites
    await replicate_write(paused, "status")
    (written,) = await write_times(eu, "status", 1)
    await fence(paused)
    assert await count(paused) == (LossBasis.EXACT, 1, 1)
    assert charter(us).failovers[0].risk.oldest_unix_ms == written


@pytest.mark.parametrize("is_overwritten", [False, True])
async def test_lost_deletion_counts_even_if_the_key_is_written_again(paused, is_overwritten):
    eu, us = paused.sites
    await eu.put("a", b"x")
    await send(eu, us, "a")
    await eu.delete("a")
    await fence(paused)
    if is_overwritten:
        await replicate_write(paused, "a")
    assert await count(paused) == (LossBasis.EXACT, 1, 0)
