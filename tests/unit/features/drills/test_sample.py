"""A drill restores a sample into a second cluster, says so everywhere, and fails on damage in the sample."""

import os
from dataclasses import asdict
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import DwError, SafetyRefused
from dwd.base.ids import ClusterId, job_name
from dwd.features.backup.catalogue.entries import Depth, Outcome, verification_records
from dwd.features.backup.restore.history import read_restore_record
from dwd.features.backup.restore.sources import Sources
from dwd.features.drills import job as frame
from dwd.features.drills.archive import Archive
from dwd.features.drills.core.report import Result, Sample
from dwd.features.drills.core.spec import KIND
from dwd.features.drills.reports.sheet import lay_out_drill_report
from dwd.features.drills.scenarios.restores import Restore
from dwd.features.drills.scenarios.sources import restore_into
from dwd.features.drills.scratch import directory
from dwd.features.drills.scratch.cluster import ScratchCluster
from dwd.runtime.concurrency import for_each_concurrent
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import OWNER, Site, kinds_of

BODIES = {f"k{number:02}": os.urandom(20_000) for number in range(20)}


class RestoreOnly(Restore):
    async def play(self, drill, scratch):
        await restore_into(drill, scratch)
        drill.record_rpo(0, "by decree")
        drill.record_rto("until the restore was verified")


@pytest.fixture
async def site(tmp_path, monkeypatch):
    """A backed-up cluster whose scratch clusters run in this process. `restored` lists the keys of each."""

    def kinds(parts):
        return (*kinds_of(parts), frame.DrillKind(parts, lambda _: RestoreOnly(parts), AsyncMock(return_value=())))

    async def up(scratch, *options, **_):
        given = dict(option[2:].split("=") for option in options if option.startswith(("--sample", "--seed")))
        async with dr_node(tmp_path / f"scratch{len(made.restored)}", kinds_of, cluster=ClusterId("f" * 32)) as node:
            await (fresh := Site(node)).attach(made)
            row = await node.ended(job := await fresh.start(drill="true", **given))
            made.restored.append([key for key, *_ in await fresh.rows()])
            if row.error:
                raise DwError("drill.scratch", row.error)
            scratch.document = {"restore": asdict(await read_restore_record(fresh.parts, job))}

    monkeypatch.setattr(ScratchCluster, "up", up)
    monkeypatch.setattr(directory, "KEPT_FREE_SHARE", 0)
    async with dr_node(tmp_path / "real", kinds) as node:
        made = Site(node)
        made.restored = []
        await made.objects.create_bucket(OWNER, "photos", deadline=soon())
        await made.add_repository(tmp_path / "vault")
        await for_each_concurrent(BODIES, lambda key: made.put(key, BODIES[key]), at_once=20)
        await made.back_up()
        yield made


async def drill(site, **arguments):
    row = await site.node.run(KIND, scenario="full-restore", **arguments)
    verified = (await verification_records(site.parts, "vault").find(Depth.RESTORE)).value
    return row, await Archive(site.parts).get_report(job_name(row.job)), verified


@pytest.mark.slow
async def test_sample_is_named_everywhere_and_repeats_from_its_seed(site):
    row, report, verified = await drill(site, sample="25%")
    stated = "a sample of 25% (5 of 20 versions"
    assert (report.result, report.rto.projected, verified.outcome) == (Result.PASSED, True, Outcome.SUCCESSFUL)
    assert report.rto.seconds > 3 * report.sample.seconds > 0
    point = Archive(site.parts).latest_results()["full-restore"]
    for text in (row.result, verified.summary, verified.sample, point.sample, lay_out_drill_report(report, "").summary):
        assert stated in text

    await drill(site, sample="25%", seed=report.sample.seed)
    _, other, _ = await drill(site, sample="100000B")
    assert site.restored[0] == site.restored[1]
    assert (other.sample.seed != report.sample.seed, other.sample.versions) == (True, 5)

    _, report, verified = await drill(site, sample="1GiB")
    assert (report.sample, report.rto.projected, verified.sample, site.restored[3]) == (None, False, "", list(BODIES))


@pytest.mark.slow
async def test_damage_fails_the_drill_exactly_when_it_is_in_the_sample(site, tmp_path):
    await drill(site, sample="25%", seed="1")
    reader = await Sources(site.parts).reader("vault")
    view = await reader.view_at()
    blocks = {saved.name.key: saved.blocks[0] async for saved in view.versions()}

    async def damage(key):
        await view.read_block(blocks[key])
        (place,) = await reader.repository.index.find([blocks[key].blob])
        stored = bytearray((tmp_path / "vault" / place.pack).read_bytes())
        stored[place.offset + place.length // 2] ^= 1
        (tmp_path / "vault" / place.pack).write_bytes(stored)

    await damage(min(BODIES.keys() - set(site.restored[0])))
    assert (await drill(site, sample="25%", seed="1"))[1].result is Result.PASSED
    await damage(site.restored[0][-1])
    _, report, verified = await drill(site, sample="25%", seed="1")
    assert (report.result, report.rto.seconds, verified.outcome) == (Result.FAILED, None, Outcome.FAILED)
    assert verified.findings[0].startswith("in a sample of 25% (seed 1): ")
    assert all(part in verified.findings[0] for part in ("MISSING: 1", site.restored[0][-1], "packs/"))


@pytest.mark.slow
async def test_sample_that_passes_does_not_hide_a_failed_full_restore(site, monkeypatch):
    with monkeypatch.context() as broken:
        broken.setattr(ScratchCluster, "up", AsyncMock(side_effect=DwError("drill.scratch", "a pack is damaged")))
        await drill(site)
    _, report, verified = await drill(site, sample="25%")
    assert (report.result, verified.outcome) == (Result.PASSED, Outcome.FAILED)
    assert Archive(site.parts).latest_results()["full-restore"].result is Result.FAILED


async def test_drill_that_cannot_fit_is_refused_and_names_the_sample(site, monkeypatch):
    async def plan(**more):
        return await site.parts.jobs.plan(KIND, {"scenario": "full-restore", **more}, force=False)

    usage = SimpleNamespace(free=directory.DAEMON_BYTES + 200_000, total=0)
    monkeypatch.setattr(directory.shutil, "disk_usage", lambda _: usage)
    with pytest.raises(SafetyRefused, match="pass --sample 50GiB"):
        await plan()
    with pytest.raises(SafetyRefused, match="smaller --sample"):
        await plan(sample="50%")
    assert "a random sample of 25%" in (await plan(sample="25%"))[0].lines[0]


def test_projection_weighs_versions_and_bytes():
    def project(versions, object_bytes):
        whole = {"backup_versions": versions, "backup_bytes": object_bytes}
        return Sample(size="1%", seed="1", versions=16, object_bytes=2**20, seconds=10, **whole).remaining_seconds

    assert [project(1_600, 100 * 2**20), project(48, 2**20), project(16, 3 * 2**20)] == [990, 10, 10]
