"""Upgrades that meet another verb, a changing cluster or a broken one. Each must be safe, and leave a way on."""

import asyncio
from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock, MagicMock

import pytest

from dwd.api.admin import snapshot as status
from dwd.base.errors import PermissionDenied, SafetyRefused
from dwd.base.ids import JobId
from dwd.base.releases import SERIES, Release
from dwd.features.runbooks.api.lint import list_jobs_and_methods
from dwd.features.runbooks.api.local_admin import LocalAdmin
from dwd.features.runbooks.core.admin_port import Actor
from dwd.features.upgrade import node_upgrader
from dwd.features.upgrade.core import preflight
from dwd.features.upgrade.core.status import upgrade_status
from dwd.features.upgrade.core.values import (
    FINALIZE,
    ROLL,
    ROLLBACK,
    Phase,
    Stage,
    Upgrade,
    UpgradeSpec,
    close_if_overtaken,
)
from dwd.meta.core.control.job_rows import JobState, JobWish
from dwd.meta.core.control.rows import NodeRow, Role
from tests.support.fakes.upgrade_site import CATCH_UP_SECONDS, FIRST, NEW, OLD, START_SECONDS, Site
from tests.support.features.upgrades import failed, finalized, impatient, is_at, refused, resumed, virtually

__all__ = ["impatient"]


async def held_back(site: Site, kind: str, **arguments: str) -> JobId:
    """Starts a job that has been planned, and has done nothing."""
    job = await site.start(kind, force=False, by="ann", **arguments)
    await site.jobs.ask(job, JobWish.PAUSE, deadline=1e12)
    return job


@pytest.mark.parametrize("over", [False, True])
@virtually
async def test_no_upgrade_opens_when_the_cluster_is_finalised_after_its_plan(over: bool) -> None:
    site = Site(source=FIRST, target=OLD, zones="a")
    await site.activate("n1", OLD)
    roll = await held_back(site, ROLL, waive="quorum")
    if over:
        site.series = SERIES[1]
    else:
        await site.start(FINALIZE)
    await site.jobs.ask(roll, JobWish.RESUME, deadline=1e12)
    failed(await site.cluster.over(roll), "job.plan_changed", "finaliz")
    assert await site.store.history() == []


@virtually
async def test_version_is_not_lowered_under_nodes_that_were_since_switched_by_hand() -> None:
    site = Site()
    await finalized(site)
    await site.activate("n3", "3.0.0")
    assert "n3" in (await refused("upgrade.overtaken", site.start(ROLLBACK))).message


@virtually
async def test_rollback_is_refused_when_the_upgrade_skipped_a_series() -> None:
    site = Site()
    await finalized(site)
    await site.store.change(1, lambda old: replace(old, source=FIRST), fence=None)
    assert "backup" in (await refused("release.skipped", site.start(ROLLBACK))).hint


@virtually
async def test_version_is_not_lowered_when_no_supervisor_could_take_a_node_back() -> None:
    site = Site()
    await finalized(site)
    for machine in site.machines.values():
        machine.on = False
    await refused("upgrade.no_supervisor", site.start(ROLLBACK))


@virtually
async def test_rollback_names_the_nodes_that_it_leaves_on_a_third_release() -> None:
    site = Site(source=FIRST, target=OLD, zones="a")
    await site.activate("n1", OLD)
    await site.run(soak="0", waive="quorum")
    await site.activate("n1", "1.3.0")
    row = await site.run(ROLLBACK)
    assert site.releases() == {"1.3.0"}
    assert row.result == "the rollback to 1.0.0 skipped the nodes that run another release: n1"


@virtually
async def test_upgrade_stays_finalised_when_the_way_back_closes_after_the_plan_of_a_rollback() -> None:
    site = Site()
    await finalized(site, Phase.FINALIZING)
    back = await held_back(site, ROLLBACK)
    await site.store.change(1, lambda old: replace(old, phase=Phase.FINALIZED), fence=None)
    site.barred = SafetyRefused("migration.irreversible", "it cannot be taken back")
    await site.jobs.ask(back, JobWish.RESUME, deadline=1e12)
    failed(await site.cluster.over(back), "migration.irreversible", "")
    assert site.upgrade.phase is Phase.FINALIZED


@pytest.mark.campaign
@virtually
async def test_resuming_brings_along_a_node_that_runs_the_old_release_after_the_last_wave() -> None:
    site = Site()
    await site.run(soak="0", on_failure="rollback")
    await site.activate("n3", OLD)
    assert (await resumed(site)).state is JobState.DONE
    is_at(site, NEW, Phase.UPGRADED)


@virtually
async def test_finalising_is_paused_and_resumed_when_no_upgrade_names_its_job() -> None:
    site = Site()
    job = await site.start(FINALIZE)
    assert (await site.desk.pause()).state is JobState.PAUSED
    assert (await site.desk.resume(by="bob")).job == job


@pytest.mark.campaign
@virtually
async def test_forced_rollback_takes_the_others_back_when_a_machine_stays_off() -> None:
    site = Site(zones="abcde")
    await site.run(soak="0")
    site.power("n3", on=False)
    failed(await site.run(ROLLBACK, force=True), "upgrade.stopped", "n3 failed")
    assert site.releases() == {OLD, ""}
    site.power("n3", on=True)
    await resumed(site)
    assert (site.releases(), site.upgrade.phase) == ({OLD}, Phase.ROLLED_BACK)


@pytest.mark.campaign
@virtually
async def test_waiving_survival_does_not_waive_the_quorum() -> None:
    site = Site()
    await site.run(soak="0", waive="survival")
    site.power("n3", on=False)
    failed(await site.run(ROLLBACK, force=True), "upgrade.stopped", "the control group would have no quorum")
    assert site.machines["n1"].runs == site.machines["n2"].runs == NEW


@pytest.mark.campaign
@virtually
async def test_node_that_broke_after_it_had_arrived_goes_back_first() -> None:
    site = Site()
    await site.run(soak="0")
    site.flaws.loses_device.add("n3")
    site.switches.clear()
    await site.run(ROLLBACK)
    assert site.switches[0] == ("n3", OLD)


@virtually
async def test_upgrade_goes_back_when_its_canary_is_no_member_any_more() -> None:
    site = Site()
    site.power("n3", on=False)
    job = await site.start()
    await site.until(lambda: site.has_records("upgrade.run"))
    await site.jobs.ask(job, JobWish.CANCEL, deadline=1e12)
    await site.cluster.over(job)
    await site.store.change(1, lambda old: replace(old, canary="n9"), fence=None)
    failed(await resumed(site), "upgrade.rolled_back", "n9 failed: it was removed")


@virtually
async def test_operators_are_told_once_when_finalising_by_the_clock_is_refused() -> None:
    site = Site(zones="a")
    site.unfinalizable = SafetyRefused("migration.held_back", "version_max is 17")
    await site.run(soak="0", waive="quorum", auto_finalize="0")
    await asyncio.sleep(20)
    assert site.events().count("upgrade.finalize_refused") == 1
    assert "automatically: version_max is 17" in upgrade_status(site.upgrade, None, (), site.series).summary
    site.unfinalizable = None
    await site.until(lambda: site.upgrade.auto_finalize_job, 30)
    assert "ended without finalizing it" in upgrade_status(site.upgrade, None, (), site.series).summary


def hook_that_stops_its_caller(site: Site, monkeypatch: pytest.MonkeyPatch) -> list[Release]:
    """Returns its calls. The only daemon starts again with the release that it had."""
    calls = []

    async def switch(node: NodeRow, release: Release, *_: object) -> None:
        calls.append(release)
        site.crash(node.name)
        await asyncio.sleep(1)

    monkeypatch.setattr(site, "look", AsyncMock(return_value=None))
    monkeypatch.setattr(site, "switch", switch)
    return calls


@virtually
async def test_canary_fails_when_its_hook_stops_runner_after_runner(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_upgrader, "HOOK_TRIES_MAX", 2)
    site = Site(zones="a")
    calls = hook_that_stops_its_caller(site, monkeypatch)
    job = await site.start(waive="quorum", method="hook")
    await site.until(lambda: len(calls) > 2 or site.cluster.job(job).is_finished)
    failed(site.cluster.job(job), "upgrade.rolled_back", "check whether the hook stops its caller")


async def test_a_runbook_is_no_way_for_an_operator_to_finalise() -> None:
    list_jobs_and_methods()  # loads the messages of all services, as a daemon does
    context: Any = MagicMock()
    actor = Actor(name="operator/eve", role=Role.OPERATOR, person="operator/eve")
    with pytest.raises(PermissionDenied, match=FINALIZE):
        async with LocalAdmin(context, ()).starting(actor, ROLL, {"target": NEW, "auto_finalize": "0"}):
            pass


@virtually
async def test_nothing_is_to_do_when_the_cluster_is_at_the_target_although_the_preflight_blocks() -> None:
    """An upgrade of regions passes over a region only for this answer."""
    site = Site(target=OLD)
    site.findings = (
        preflight.check_versions(Release.parse(OLD), [status.NodeSnapshot(name="n1", version=OLD)], site.series, ()),
    )
    assert not site.findings[0].passed
    await refused("upgrade.nothing", site.start())


@virtually
async def test_node_gets_its_clients_back_soon_when_it_took_long_to_leave() -> None:
    site = Site()
    await site.run(soak="0", leave="60")
    away_ms = [
        one.took_ms[Stage.SWITCHING] + one.took_ms[Stage.CATCHING_UP] for one in await site.store.list_node_upgrades(1)
    ]
    assert 0 < max(away_ms) <= 1000 * (START_SECONDS + CATCH_UP_SECONDS + 2 * node_upgrader.POLL_SECONDS)


@pytest.mark.parametrize("phase", [Phase.ROLLING, Phase.UPGRADED, Phase.ROLLING_BACK])
def test_upgrade_that_an_old_release_left_open_belongs_to_no_job(phase: Phase, monkeypatch) -> None:
    monkeypatch.undo()
    left = Upgrade(number=1, order=UpgradeSpec(target="1.5.0"), source="1.4.0", phase=phase, job=7)
    closed = close_if_overtaken(left)
    assert (closed.is_open, closed.job) == (False, 0)
    current = replace(left, order=UpgradeSpec(target="2.0.0"), source="1.5.0")
    assert close_if_overtaken(current) == current
