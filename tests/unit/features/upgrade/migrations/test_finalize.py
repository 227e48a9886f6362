"""The job that finalises, and the way back after it."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base import gates
from dwd.base.errors import DwError, SafetyRefused, Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId, JobId, NodeId
from dwd.base.migrations import CHECKSUM_CHANGED
from dwd.base.releases import THIS, series_for_active_version
from dwd.features.upgrade.core.stored_defaults import FORMER_DEFAULTS, find_stored_defaults
from dwd.features.upgrade.core.values import FINALIZE, ROLL, Phase
from dwd.features.upgrade.migrations.engine import BATCH_ROWS, BATCH_ROWS_MAX, OVERLOADED_SECONDS
from dwd.features.upgrade.migrations.ports import HeldGroup, NodeVersions
from dwd.features.upgrade.migrations.status import State
from dwd.meta.core.control.commands import AskJob, BeginResharding, EndResharding, SetSetting
from dwd.meta.core.control.job_rows import JobPlan, JobRow, JobState, JobWish
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit, SettingsHistory
from dwd.meta.core.migrations.commands import FAILED, IRREVERSIBLE, MigrateRows, SetVersion
from dwd.meta.core.shard.commands import DeleteObject
from dwd.meta.core.versions import NEWEST
from tests.migrations.populations import put
from tests.migrations.samples import CAPITALS, FINAL, NEXT, POISON_BYTES, POISONED, binary
from tests.support.fakes.job_cluster import JobCluster, JobNode
from tests.support.jobs.harness import Scenario, survive
from tests.support.meta.virtual_time import virtually
from tests.unit.features.upgrade.migrations.world import BACK, World

SLOW = {"rows_per_second": "30"}
DOWN = Unavailable("test.down", "it is down")


async def planned(world: World, kind: str = FINALIZE, *, force: bool = False, **arguments: str) -> JobPlan:
    kinds = {one.name: one for one in world.kinds(world.cluster.nodes[NodeId(1)])}
    return await kinds[kind].plan(arguments, force=force)


async def begun(world: World, kind: str = FINALIZE, *, force: bool = False, **arguments: str) -> JobId:
    return world.cluster.create(kind, arguments, await planned(world, kind, force=force, **arguments))


async def ended(world: World, kind: str = FINALIZE, *, force: bool = False, **arguments: str) -> JobRow:
    return await world.cluster.over(await begun(world, kind, force=force, **arguments))


def changed_earlier(world: World) -> NodeVersions:
    return NodeVersions(checksums={NEWEST: "0", NEXT: world.known.checksum(NEXT)}, groups=())


def started(*migrations: Any, **options: Any) -> World:
    world = World(binary(*migrations), **options)
    world.start()
    return world


@pytest.mark.parametrize(("version", "times"), [(gates.OWNER_GRANTS - 1, 1), (gates.OWNER_GRANTS, 0)])
@virtually
async def test_rights_of_users_are_planned_and_converted_only_after_release_1_5(version: int, times: int) -> None:
    world = started(CAPITALS, version=version)
    world.rights.describe.return_value = ["a user's rights change"]
    assert (await planned(world)).lines.count("a user's rights change") == times
    assert ((await ended(world)).state, world.rights.convert.await_count) == (JobState.DONE, times)


@virtually
async def test_groups_are_rehearsed_raised_and_walked_and_taken_back() -> None:
    world = started(CAPITALS)
    pending = (await world.engine().survey())[-1]
    assert (pending.state, pending.rows_left) == (State.PENDING, 10)
    job = await ended(world)
    assert (job.state, job.done, job.total) == (JobState.DONE, 10, 10)
    assert (world.versions(), world.etags(), world.upgrade().phase) == ({NEXT}, {"E6"}, Phase.FINALIZED)
    assert [world.cluster.nodes[node].leads(group) for node, group in world.rehearsed] == [False, False]
    raised = [one.group for one in world.cluster.log if one.fence and isinstance(one.command, SetVersion)]
    assert (raised, world.converted_at) == ([0, 1, 2], {NEWEST})
    applied = (await world.engine().survey())[-1]
    assert (applied.state, applied.rows_walked, applied.by, applied.groups_done) == (State.APPLIED, 10, "test", 2)
    assert applied.duration_ms > 0
    with pytest.raises(DwError, match="already"):
        await planned(world)
    assert (await ended(world, BACK)).state is JobState.DONE
    assert (world.etags(), world.cut) == ({"e6"}, {node: {NEWEST} for node in world.cluster.nodes})


@pytest.mark.parametrize(("last", "number"), [(None, 1), (Phase.ROLLED_BACK, 2), (Phase.FINALIZED, 2)])
@virtually
async def test_upgrade_is_recorded_and_finalised_when_it_was_made_by_hand(last: Phase | None, number: int) -> None:
    world = started(phase=last, objects=0)
    assert (await ended(world)).state is JobState.DONE
    assert (world.versions(), world.rehearsed) == ({NEXT}, [])
    made = world.upgrade()
    assert (made.number, made.phase, made.by) == (number, Phase.FINALIZED, "test")
    assert (made.source, made.order.target) == (f"{series_for_active_version(NEWEST).name}.0", str(THIS))


@pytest.mark.parametrize("phase", [None, Phase.UPGRADED])
@virtually
async def test_plan_says_what_a_rollback_needs_when_the_upgrade_was_made_by_hand(phase: Phase | None) -> None:
    plan = await planned(started(phase=phase, objects=0))
    assert plan.lines[-1].startswith("a rollback is still possible")
    assert ("only if the nodes run under `dwd slot run`" in plan.lines[-1]) == (phase is None)


@virtually
async def test_finalizing_removes_only_the_defaults_that_an_earlier_finalization_stored() -> None:
    world = started(objects=0)
    stored = tuple(SettingEdit(key=name, value=text) for name, text in FORMER_DEFAULTS.items() if "sql" not in name)
    world.send(
        CONTROL_GROUP,
        SetSetting(name="sql.postgres_dialect", value="duckdb"),
        ChangeSettings(edits=stored, by=FINALIZE),
        ChangeSettings(edits=(SettingEdit(key="blocks.one_node_writes", value="on"),), by="ann"),
        ChangeSettings(edits=(SettingEdit(key="blocks.one_node_writes", value="off"),), by="ann"),
    )
    changes = [line for line in (await planned(world)).lines if "new store" in line]
    assert changes == ["change trash.period from off to 7d, as in a new store"]
    assert (await ended(world)).state is JobState.DONE
    settings = world.cluster.nodes[NodeId(1)].view.topology()
    assert [settings.setting(name) for name in FORMER_DEFAULTS] == ["off", "duckdb", ""]


def test_value_is_kept_when_the_history_no_longer_says_who_set_it() -> None:
    stored = SimpleNamespace(setting=FORMER_DEFAULTS.get)
    found = find_stored_defaults(stored, SettingsHistory(version=2_000))
    assert (found.by_finalization, found.of_unknown_origin) == ((), tuple(FORMER_DEFAULTS))


@virtually
async def test_nothing_is_raised_when_an_upgrade_is_about_to_open() -> None:
    world = started(phase=None)
    plan = await planned(world)
    world.cluster.create(ROLL, {}, JobPlan(steps=("open",)))
    assert (await world.cluster.over(world.cluster.create(FINALIZE, {}, plan))).error_code == "upgrade.under_way"
    assert world.versions() == {NEWEST}


@virtually
async def test_rows_are_walked_no_faster_than_the_pace_and_a_second_operator_is_refused() -> None:
    world = started(CAPITALS, objects=30)
    late = await planned(world)
    first = await begun(world, rows_per_second="10")
    with pytest.raises(DwError, match="being finalized"):
        await planned(world)
    await asyncio.sleep(4)
    walked = (await world.engine().survey())[-1]
    assert (walked.state, 0 < walked.rows_walked <= 42) == (State.RUNNING, True)
    second = await world.cluster.over(world.cluster.create(FINALIZE, {}, late))
    assert second.error_code == "upgrade.finalizing"
    world.send(CONTROL_GROUP, AskJob(job=first, wish=JobWish.CANCEL))
    await world.cluster.over(first)
    assert (world.upgrade().phase, world.etags()) == (Phase.FINALIZING, {"e6", "E6"})
    assert (await ended(world)).state is JobState.DONE
    assert (world.upgrade().phase, world.upgrade().reason, world.etags()) == (Phase.FINALIZED, "", {"E6"})


@virtually
async def test_batches_grow_when_entries_commit_slowly() -> None:
    world = started(CAPITALS)
    await ended(world, rows_per_second="1000000")
    limits = [one.command.limit for one in world.cluster.log if isinstance(one.command, MigrateRows)]
    assert BATCH_ROWS == limits[0] < max(limits) <= BATCH_ROWS_MAX


@virtually
async def test_batches_stay_small_when_a_node_is_overloaded(monkeypatch: pytest.MonkeyPatch) -> None:
    world, shard = started(CAPITALS), JobNode.shard

    async def slowly(*arguments: Any, **options: Any) -> Any:
        await asyncio.sleep(OVERLOADED_SECONDS)
        return await shard(*arguments, **options)

    monkeypatch.setattr(JobNode, "shard", slowly)
    await ended(world)
    assert {one.command.limit for one in world.cluster.log if isinstance(one.command, MigrateRows)} == {BATCH_ROWS}


@pytest.mark.parametrize(
    ("hurt", "code"),
    [
        (lambda world: world.announce(2, NEWEST), "migration.nodes_behind"),
        (lambda world: world.answers.update({2: DOWN}), "migration.node_silent"),
        (lambda world: world.answers.update({2: NodeVersions(checksums={NEXT: "0"}, groups=())}), CHECKSUM_CHANGED),
        (lambda world: world.answers.update({2: changed_earlier(world)}), CHECKSUM_CHANGED),
        (lambda world: world.send(0, SetSetting(name="version_max", value=str(NEWEST))), "migration.held_back"),
    ],
    ids=["old row", "down", "other checksum", "other earlier checksum", "version_max"],
)
@virtually
async def test_nothing_is_raised_unless_every_node_runs_these_migrations(hurt: Any, code: str) -> None:
    world = started(objects=0)
    plan = await planned(world)
    hurt(world)
    with pytest.raises(DwError) as caught:
        await planned(world, force=True)
    assert caught.value.code == code
    world.cluster.create(FINALIZE, {}, plan)
    await asyncio.sleep(5)
    assert (world.versions(), world.upgrade().phase) == ({NEWEST}, Phase.UPGRADED)


@virtually
async def test_plan_is_refused_before_every_node_is_upgraded_and_for_bad_arguments() -> None:
    world = started(objects=0, phase=Phase.STOPPED)
    with pytest.raises(DwError, match="is not complete on every node"):
        await planned(world)
    for arguments in ({"rows_per_second": "0"}, {"rows_per_second": "x"}, {"other": "1"}):
        with pytest.raises(DwError, match="accepts only"):
            await planned(world, FINALIZE, force=False, **arguments)


@virtually
async def test_nothing_changes_when_the_rehearsal_fails_and_force_meets_the_row_itself() -> None:
    world = started(POISONED, fault="it fails")
    world.send(2, put("k3", POISON_BYTES))
    assert (await ended(world)).error_code == "migration.rehearsal_failed"
    assert (world.versions(), world.upgrade().phase) == ({NEWEST}, Phase.UPGRADED)
    assert (await ended(world, force=True)).error_code == FAILED
    assert world.upgrade().phase is Phase.FINALIZING
    assert "in group 2, migration 905 (no-unlucky-sizes) fails at the row ('b', 'k3', 0)" in world.upgrade().reason
    world.send(2, DeleteObject(bucket="b", key="k3", bucket_epoch=1))
    assert (await ended(world, force=True)).state is JobState.DONE


@virtually
async def test_job_waits_for_a_split_that_is_under_way() -> None:
    world = started(objects=0)
    world.send(0, BeginResharding(job=JobId(99), parents=(GroupId(1),), cut=b"\1", voters=(NodeId(1),)))
    job = await begun(world)
    await asyncio.sleep(5)
    assert [one.version for one in world.ledgers()] == [NEXT, NEWEST, NEXT]
    assert "shard 1" in world.cluster.job(job).blocker
    world.send(0, EndResharding(resharding=3))
    assert (await world.cluster.over(job)).state is JobState.DONE


@virtually
async def test_plan_warns_and_the_way_back_is_refused_after_an_irreversible_migration() -> None:
    world = started(FINAL)
    assert FINAL.irreversible in (await planned(world)).warnings[0]
    way_back = await planned(world, BACK)
    await ended(world)
    with pytest.raises(SafetyRefused, match=FINAL.irreversible):
        await planned(world, BACK)
    assert (await world.cluster.over(world.cluster.create(BACK, {}, way_back))).error_code == IRREVERSIBLE
    assert world.versions() == {NEXT}


@pytest.mark.parametrize(
    "answer", [DOWN, NodeVersions(checksums={}, groups=(HeldGroup(group=GroupId(1), version=NEXT, leads=False),))]
)
@virtually
async def test_way_back_waits_for_a_node_that_is_down_or_behind(answer: Any) -> None:
    world = started(objects=0)
    await ended(world)
    world.answers[3] = answer
    job = await begun(world, BACK)
    await asyncio.sleep(5)
    assert ("n3" in world.cluster.job(job).blocker, world.cut) == (True, {})
    world.answers.clear()
    assert (await world.cluster.over(job)).state is JobState.DONE


@virtually
async def test_way_back_cuts_the_log_of_a_replica_that_came_while_others_cut(monkeypatch: pytest.MonkeyPatch) -> None:
    world, uncut = started(objects=0), {1, 2, 3}

    async def cut_logs(node: NodeId, _marks: object) -> None:
        if node == 3 and node in uncut:
            uncut.add(1)  # n1 has just been given a replica, from the whole log of n3
        uncut.discard(node)

    await ended(world)
    monkeypatch.setattr(world, "cut_logs", cut_logs)
    assert ((await ended(world, BACK)).state, uncut) == (JobState.DONE, set())


@pytest.mark.campaign
def test_finalising_survives_its_runner_at_every_step() -> None:
    world = World(binary(CAPITALS))

    def check(cluster: JobCluster, _job: JobRow) -> None:
        assert (world.versions(), world.etags(), world.upgrade().phase) == ({NEXT}, {"E6"}, Phase.FINALIZED)
        assert [one.rows[-1].rows for one in world.ledgers()[1:]] == [world.objects] * 2, "no row was walked twice"
        assert sum(isinstance(one.command, MigrateRows) for one in cluster.log) >= 6

    assert survive(Scenario(kinds=world.kinds, kind=FINALIZE, arguments=SLOW, prepare=world.prepare, check=check)) > 80


@pytest.mark.campaign
def test_way_back_survives_its_runner_at_every_step() -> None:
    world = World(binary(CAPITALS))

    def prepare(cluster: JobCluster) -> None:
        world.prepare(cluster)
        for group in cluster.machines:
            world.send(group, SetVersion(version=NEXT))
        world.send(1, MigrateRows(number=CAPITALS.number, limit=3))

    def check(cluster: JobCluster, _job: JobRow) -> None:
        assert (world.versions(), world.etags()) == ({NEWEST}, {"e6"})
        assert world.cut == {node: {NEWEST} for node in cluster.nodes}

    assert survive(Scenario(kinds=world.kinds, kind=BACK, prepare=prepare, check=check)) > 40
