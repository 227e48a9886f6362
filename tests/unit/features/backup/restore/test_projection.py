"""A plan projects the time of a restore, and says what the figure rests on."""

from dataclasses import replace

import pytest

from dwd.base.estimates import Work
from dwd.base.units import GIB, MIB
from dwd.features.backup.catalogue.entries import repos
from dwd.features.backup.restore import planner, source, speeds
from dwd.features.backup.restore.core.projection import Crew, Machine, Measurement, Step, form_crew, project_restore

LARGE, SMALL = Work(objects=10, bytes=100 * GIB), Work(objects=10**7, bytes=GIB)


def project(work, crew=None, measured=None, **options):
    return project_restore(dict.fromkeys(Step, work), crew or Crew(), measured or {}, **options)


def make_crew(machines, *, cores=8, shards=16):
    return form_crew([Machine(id=name, cores=cores) for name in machines], shards)


def test_versions_and_bytes_both_take_time():
    assert project(LARGE + SMALL).seconds == pytest.approx(project(LARGE).seconds + project(SMALL).seconds)
    assert project(SMALL).seconds > 100 * project(replace(SMALL, objects=10)).seconds


def test_more_nodes_help_as_far_as_their_machines_and_shards_allow():
    alone = project(LARGE).seconds
    assert project(LARGE, make_crew("abcdef")).seconds == pytest.approx(alone / 6)
    assert project(LARGE, make_crew("aaaaaa", cores=2)).seconds == alone
    assert project(SMALL, make_crew("abcdef", shards=1)).seconds > 1.5 * project(SMALL, make_crew("abcdef")).seconds


def test_measurement_is_scaled_to_the_work_and_the_nodes():
    known = Measurement(job="drill j7", work=Work(objects=1, bytes=10 * GIB), seconds=1_000, crew=Crew())
    projection = project(LARGE, make_crew("ab"), dict.fromkeys(Step, known), read_bytes_per_second=1)
    assert projection.seconds == pytest.approx(2 * 10 * 1_000 / 2)
    assert str(projection) == "about 2 h 46 min on 2 nodes (writing 1 h 23 min, reading back 1 h 23 min)"
    assert "measured in drill j7: 1 version (10 GiB) in 16 min 40 s on 1 node, scaled to 2" in projection.basis[0]


def test_limit_and_slow_repository_lengthen_the_time_only_if_they_bind():
    limited = project(LARGE, make_crew("abcdef"), bytes_per_second=10 * MIB)
    assert limited.seconds == 2 * 10_240
    assert all("the limit of" in line for line in limited.basis)
    assert project(SMALL, bytes_per_second=10 * MIB) == project(SMALL)
    slow = project(LARGE, read_bytes_per_second=MIB)
    assert slow.steps == {Step.WRITE: 102_400, Step.READ_BACK: project(LARGE).steps[Step.READ_BACK]}
    assert project(LARGE, read_bytes_per_second=GIB).seconds == project(LARGE).seconds


@pytest.fixture
async def saved(site, monkeypatch):
    monkeypatch.setattr(speeds, "SECONDS_MIN", 0)
    for number in range(8):
        await site.put(f"k{number}", b"1" * 128)
    await site.back_up()


@pytest.mark.slow
@pytest.mark.usefixtures("saved")
async def test_plan_uses_the_speed_of_the_last_restore_from_that_location(fresh, tmp_path):
    assert (await fresh.plan()).count("8 versions (1 KiB) rests on a nominal speed") == 2
    await fresh.proof(job := await fresh.start())
    copy = {"bucket": "photos", "to_bucket": "copy"}
    assert (await fresh.plan(**copy)).count(f"rests on the speed measured in restore j{job}: 8 versions") == 2
    assert "writing 0 versions" in await fresh.plan()
    (tmp_path / "moved").symlink_to(tmp_path / "vault")
    await repos(fresh.parts).update("vault", lambda repo: replace(repo, location=str(tmp_path / "moved")))
    assert "measured in" not in await fresh.plan(**copy)


@pytest.mark.slow
@pytest.mark.usefixtures("saved")
async def test_limited_restore_and_one_that_wrote_nothing_measure_no_speed(fresh):
    await fresh.restore(bandwidth="1GiB")
    assert not await speeds.read_speeds(fresh.parts, "vault")
    await fresh.restore()
    assert list(await speeds.read_speeds(fresh.parts, "vault")) == [Step.READ_BACK]


@pytest.mark.slow
@pytest.mark.usefixtures("saved")
async def test_plan_that_checks_only_a_part_projects_all_versions(fresh, monkeypatch):
    monkeypatch.setattr(planner, "SURVEY_SECONDS", 0)
    monkeypatch.setattr(source, "PLACEMENTS_MAX", 2)
    plan = await fresh.plan(bucket="photos", versions="latest", bandwidth="1")
    assert "only the first 2 versions were checked" in plan
    assert "about 34 min 8 s on 1 node" in plan
    assert "writing 8 versions (1 KiB) rests on the limit of 1 B/s" in plan
