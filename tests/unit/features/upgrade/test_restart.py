"""Restarts nodes in turn, on a site in virtual time. Each restart also ends the job's runner on that node."""

import asyncio

from dwd.base.releases import THIS_SERIES
from dwd.meta.core.absences import AbsenceKind
from dwd.meta.core.control.job_rows import JobState, JobWish
from tests.support.fakes.upgrade_site import Site
from tests.support.features.upgrades import (
    failed,
    impatient,  # noqa: F401 - a fixture
    refused,
    virtually,
)

RESTART, ALL = "node.restart", "n1,n2,n3"


def make_site(zones: str = "abc") -> Site:
    site = Site(zones=zones)
    site.series = THIS_SERIES
    return site


def list_restarted(site: Site) -> list[str]:
    return [name for name, _ in site.switches]


@virtually
async def test_each_node_restarts_once_after_its_leaders_and_clients_have_left() -> None:
    site, announced = make_site(), list[bool]()
    site.on_switch = lambda name: announced.append(site.leader != name and site.noticed(AbsenceKind.FAILOVER) == {name})
    row = await site.run(RESTART, nodes=ALL)
    assert (row.state, row.result) == (JobState.DONE, "restarted n1, n2, n3")
    assert (list_restarted(site), announced) == (["n1", "n2", "n3"], [True] * 3)
    assert (site.breaches, site.noticed()) == ([], set())


@virtually
async def test_only_nodes_that_need_it_restart_when_none_is_named() -> None:
    site = make_site()
    site.machines["n2"].needs_restart = True
    await site.run(RESTART)
    assert (await site.run(RESTART)).result == "no node needs a restart"
    assert list_restarted(site) == ["n2"]


@virtually
async def test_a_node_that_does_not_return_stops_the_job() -> None:
    site = make_site()
    site.on_switch = lambda name: setattr(site.machines[name], "on", False)
    failed(await site.run(RESTART, nodes=ALL), "node.restart_failed", "n1 has not returned; not restarted: n2, n3")
    assert (list_restarted(site), site.noticed()) == (["n1"], set())


@virtually
async def test_a_node_is_not_stopped_when_another_fails_while_its_clients_leave() -> None:
    site = make_site("abcde")
    job = await site.start(RESTART, nodes="n2")
    await site.until(site.noticed)
    site.power("n5", on=False)
    await asyncio.sleep(20)
    assert list_restarted(site) == []
    site.power("n5", on=True)
    assert (await site.cluster.over(job)).state is JobState.DONE
    assert (list_restarted(site), site.breaches) == (["n2"], [])


@virtually
async def test_a_restart_that_stops_the_cluster_needs_force_unless_there_is_one_node() -> None:
    pair = make_site("ab")
    await refused("node.unsafe", pair.start(RESTART, nodes="n2"))
    assert (await pair.run(RESTART, force=True, nodes="n2")).state is JobState.DONE
    single = make_site("a")
    assert (await single.run(RESTART, nodes="n1")).state is JobState.DONE
    assert (list_restarted(pair), list_restarted(single)) == (["n2"], ["n1"])


@virtually
async def test_nothing_restarts_with_invalid_settings_an_old_release_or_a_second_job() -> None:
    await refused("node.not_finalized", Site().start(RESTART, nodes="n1"))
    site = make_site()
    site.machines["n3"].faults = ("s3.domian: unknown key",)
    await refused("config.invalid", site.start(RESTART, nodes=ALL))
    job = await site.start(RESTART, nodes="n2")
    await site.until(site.noticed)
    await site.jobs.ask(job, JobWish.CANCEL, deadline=1e12)
    await site.cluster.over(job)
    assert (list_restarted(site), site.noticed()) == ([], set())


@virtually
async def test_force_does_not_cover_a_node_that_fails_after_the_plan() -> None:
    for zones, down in (("abc", ()), ("abcde", ("n5",))):
        site = make_site(zones)
        for name in down:
            site.power(name, on=False)
        site.on_switch = lambda _, site=site: site.power("n3", on=False)
        assert (await site.run(RESTART, force=True, nodes="n1,n2")).state is JobState.FAILED
        assert list_restarted(site) == ["n1"]


@virtually
async def test_force_covers_the_risks_of_the_plan_for_every_node() -> None:
    pair, degraded = make_site("ab"), make_site("abcde")
    degraded.power("n5", on=False)
    for site in (pair, degraded):
        assert (await site.run(RESTART, force=True, nodes="n1,n2")).state is JobState.DONE
