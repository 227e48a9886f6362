"""Shards are split and merged under backups, restores and the plans of jobs."""

from typing import Any

import pytest

from dwd.base.errors import Conflict
from dwd.blocks.healing.verify_job import VerifyKind
from dwd.cluster.sharding.merge import MergeKind
from dwd.cluster.sharding.resharding import Steps
from dwd.features.backup.capture import tree_builder
from dwd.features.backup.capture.copier import Copier
from dwd.features.backup.capture.holds import Hold
from dwd.features.backup.capture.tree_builder import TreeBuilder
from dwd.features.backup.repository.writer import Writer
from dwd.features.backup.restore.verifier import RestoreVerifier
from dwd.features.backup.restore.version_writer import VersionWriter
from dwd.meta.client import MetaClient
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.jobs.store import JobStore
from tests.support.fakes.meta_nodes import CLOCK, SHARD
from tests.support.fakes.restore_site import Site
from tests.support.features.backup import failed_restore
from tests.support.features.restore_among_splits import reshard

BODIES = {key: key.encode() * 40_000 for key in "abyz"}


@pytest.fixture(autouse=True)
async def filled(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(JobRunner, "_compute_backoff", lambda *_: 0.0)
    for key, body in BODIES.items():
        await site.put(key, body)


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
    assert sum(map(len, fresh.shelf.held.values())) == sum(map(len, BODIES.values()))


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


@pytest.mark.slow
@pytest.mark.parametrize("shards", [1, 2], ids=["split", "merge"])
@pytest.mark.parametrize(
    ("owner", "method"),
    [(TreeBuilder, "_save_slice"), (TreeBuilder, "_take_snapshot_point"), (Hold, "read_changes"), (Writer, "commit")],
)
async def test_backup_goes_on_without_a_new_attempt_when_its_shards_change_under_writes(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch, shards: int, owner: type[Any], method: str
) -> None:
    if shards == 2:
        await reshard(site, SHARD)
    monkeypatch.setattr(tree_builder, "ROWS_A_PAGE", 1)
    monkeypatch.setattr(tree_builder, "ROWS_A_GENTLE_PAGE", 1)
    attempts, scan = [], TreeBuilder._scan
    expected = {**BODIES, "a": b"new" * 40_000, "x": b"x"}

    async def scan_and_write(builder: TreeBuilder) -> None:
        await scan(builder)
        await site.put("a", expected["a"])
        await site.put("x", expected["x"])

    build = TreeBuilder.build
    monkeypatch.setattr(TreeBuilder, "build", lambda builder, *more: attempts.append(builder) or build(builder, *more))
    monkeypatch.setattr(TreeBuilder, "_scan", scan_and_write)
    reshard_before(monkeypatch, owner, method, site)
    await site.back_up()
    assert (len(site.meta.shards()), len(attempts)) == (3 - shards, 1)
    await fresh.restore()
    assert {key: await fresh.get(key) for key in expected} == expected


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
