"""Shards are split and merged under backups, restores and the plans of jobs."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from dwd.base.errors import Conflict
from dwd.base.ids import GroupId, JobId
from dwd.blocks.healing.verify_job import VerifyKind
from dwd.cluster.sharding.merge import MergeKind
from dwd.cluster.sharding.resharder import Resharder
from dwd.cluster.sharding.resharding import Steps
from dwd.features.backup.capture.copier import Copier
from dwd.features.backup.restore.verifier import RestoreVerifier
from dwd.features.backup.restore.version_writer import VersionWriter
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import BeginResharding
from dwd.meta.core.shard.resharding.commands import CloseShard, TrimShard
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.jobs.store import JobStore
from tests.support.fakes.meta_nodes import CLOCK, SHARD, soon
from tests.support.fakes.restore_site import Site
from tests.support.fakes.waiting import PATIENCE_SECONDS
from tests.unit.features.backup.restore.test_again import failed_restore

BODIES = {key: key.encode() * 40_000 for key in "abyz"}
CUT = b"photos\0m"


@pytest.fixture(autouse=True)
async def filled(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(JobRunner, "_pause_seconds", lambda *_: 0.0)
    for key, body in BODIES.items():
        await site.put(key, body)


async def reshard(site: Site, *parents: GroupId) -> None:
    """Splits one shard at CUT, or merges two, and trims the children."""
    node, meta = site.node.node.groups, site.meta
    begin = BeginResharding(job=JobId(1 << 40), parents=parents, cut=CUT, voters=(node.id,))
    begun = await meta.control(begin, deadline=soon())
    await meta.shard(parents[0], CloseShard(resharding=begun.count), deadline=soon())
    resharder = Resharder(node=node.id, host=node.host, databases=node.databases, meta=meta, clock=CLOCK)
    async with asyncio.timeout(PATIENCE_SECONDS):
        while meta.view.topology().shard_map.reshardings:
            await meta.freshness.ensure()
            await resharder.work()
            await asyncio.sleep(0.01)
    for group in meta.shards():
        while (await meta.shard(group, TrimShard(limit=100), deadline=soon())).more:
            continue


def reshard_before(patch: pytest.MonkeyPatch, owner: type[Any], method: str, site: Site) -> None:
    """Splits the site's only shard, or merges its two, when the method is first called."""
    original = getattr(owner, method)

    async def late(*arguments: Any, **options: Any) -> Any:
        patch.setattr(owner, method, original)
        await reshard(site, *site.meta.shards())
        return await original(*arguments, **options)

    patch.setattr(owner, method, late)


@pytest.mark.parametrize(
    ("owner", "method"), [(VersionWriter, "fill"), (RestoreVerifier, "prove")], ids=["placing", "proving"]
)
async def test_restore_goes_on_when_a_cut_comes_between_the_keys_of_a_batch(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch, owner: type[Any], method: str
) -> None:
    await site.back_up()
    reshard_before(monkeypatch, owner, method, fresh)
    assert (await fresh.restore()).proven == len(BODIES)
    assert len(fresh.meta.shards()) == 2
    assert {key: await fresh.get(key) for key in BODIES} == BODIES
    assert len(fresh.shelf.held) == len(BODIES)


@pytest.mark.slow
@pytest.mark.parametrize("shards", [1, 2], ids=["split", "merge"])
async def test_backup_holds_everything_when_its_shards_change_during_the_scan(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch, shards: int
) -> None:
    if shards == 2:
        await reshard(site, SHARD)
    reshard_before(monkeypatch, Copier, "saved", site)
    await site.back_up()
    assert len(site.meta.shards()) != shards
    await fresh.restore()
    assert {key: await fresh.get(key) for key in BODIES} == BODIES


async def test_notes_of_an_unfinished_restore_outlive_a_split_and_hold_merges_back(site: Site) -> None:
    await site.back_up()
    await failed_restore(site)
    await site.delete("a")
    await site.delete("z")
    await reshard(site, SHARD)
    with pytest.raises(Conflict, match="restore is unfinished"):
        await MergeKind(Steps(site.meta, CLOCK)).plan(
            {"shard": str(site.meta.view.group_of("photos", "a"))}, force=False
        )
    assert (await site.restore()).spared == 2


async def test_plan_is_made_anew_when_a_shard_closes_under_it(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    unused: Any = None
    kind = VerifyKind(meta=site.meta, recount=unused, found=unused, clock=CLOCK)
    reshard_before(monkeypatch, MetaClient, "read_group", site)
    plan, _ = await JobStore(meta=site.meta, kinds=[kind], clock=CLOCK).plan(kind.name, {}, force=False)
    assert (len(site.meta.shards()), plan.total) == (2, len(BODIES))
