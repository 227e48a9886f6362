"""Tests single rules of the survival model. The survival simulator compares the whole model with the truth."""

from dataclasses import replace

import pytest

from dwd.api.admin.rpc.status import add_uncounted_losses
from dwd.base.disk_sets import DiskSet
from dwd.base.ids import CONTROL_GROUP
from dwd.base.policy import Goal, Policy
from dwd.cluster.decommission.core.departure import plan_departure
from dwd.cluster.decommission.core.facts import Facts
from dwd.cluster.decommission.rpc.node_reports import decode_node_reports
from dwd.cluster.survival.core.forecast import describe_node_loss_after
from dwd.cluster.survival.core.goals import BucketGoal, GoalChecker, GoalState
from dwd.cluster.survival.core.loss import Loss
from dwd.cluster.survival.core.single_losses import judge_single_losses
from dwd.cluster.survival.core.verdict import Outcome
from dwd.cluster.survival.core.what_if import WITH_EMPTY_DISK, WhatIf
from dwd.features.alerting.signals.losses import judge_redundant_data
from dwd.meta.core.control.rows import DeviceState
from dwd.pb.admin.v1 import admin_pb2 as pb
from tests.sim.survival.world import COMMIT, SHARD
from tests.support.survival_worlds import build_world

ALLOW_ONE_NODE_WRITES = "dwctl settings set blocks.one_node_writes=on # repair adds the second copy later"


def judge(snapshot, *nodes):
    return WhatIf(snapshot).judge(Loss(nodes=frozenset(nodes)))


def change_node(snapshot, node, **facts):
    return replace(snapshot, nodes={**snapshot.nodes, node: replace(snapshot.nodes[node], **facts)})


@pytest.mark.parametrize(
    ("nodes", "profile", "without_outage", "fragments_survive"),
    [(3, "replica-3", 1, 2), (7, "rs-4-2", 2, 2), (10, "rs-6-3", 2, 3), (13, "rs-10-2", 2, 2)],
)
async def test_settled_cluster_claims_what_the_sizing_table_promises(nodes, profile, without_outage, fragments_survive):
    snapshot = (await build_world(nodes, profile=profile)).take_snapshot()
    voters = sorted(snapshot.groups[0].voters)
    assert judge(snapshot, *voters[:without_outage]).outcome is Outcome.SERVES
    assert judge(snapshot, *voters[: without_outage + 1]).outcome is not Outcome.SERVES
    assert judge(snapshot, *voters[:fragments_survive]).outcome in {Outcome.SERVES, Outcome.RECOVERABLE}


async def test_recovery_starts_with_a_credential_from_a_survivor():
    model = WhatIf((await build_world(2)).take_snapshot())
    issue, use, recover, *_ = model.ask(Loss(nodes=frozenset({1}))).commands
    assert issue.startswith("dwd operator-issue rescue --role admin --out rescue --config /etc/dwd/dwd.toml # on n2")
    assert use.startswith("dwctl context use rescue # on n2")
    assert recover.startswith("dwctl cluster recover plan")
    assert not WhatIf((await build_world(3)).take_snapshot()).ask(Loss(nodes=frozenset({1}))).commands


async def test_only_the_last_of_several_removals_waits_for_the_rebuild():
    verdict = judge((await build_world(3, profile="replica-3")).take_snapshot(), 2, 3)
    assert verdict.commands[-2:] == ("dwctl node remove n2 --force --no-wait", "dwctl node remove n3 --force")


async def test_second_node_protects_the_metadata_only_while_it_is_caught_up():
    world = await build_world(2)
    assert judge(world.take_snapshot(), 1).commands[0].startswith("dwctl cluster recover plan")
    world.groups[SHARD][2].last = COMMIT - 500
    verdict = judge(world.take_snapshot(), 1)
    assert (verdict.outcome, verdict.reason) == (Outcome.UNKNOWN, "group 1 would depend on n2, which has not caught up")
    del world.groups[SHARD][2]
    assert judge(world.take_snapshot(), 1).outcome is Outcome.LOST


@pytest.mark.parametrize("disks", [(1,), (1, 2)])
async def test_writes_stop_without_the_second_of_two_nodes(disks):
    verdict = judge((await build_world(2, disks=disks)).take_snapshot(), 2)
    assert (verdict.outcome, verdict.reads_continue) == (Outcome.RECOVERABLE, True)
    assert verdict.commands == (ALLOW_ONE_NODE_WRITES,)


async def test_writes_depend_on_a_second_node_before_the_layout_has_it():
    world = await build_world(1)
    world.add_node("a", [1])
    verdict = judge(world.take_snapshot(), 2)
    assert (verdict.outcome, verdict.commands) == (Outcome.RECOVERABLE, (ALLOW_ONE_NODE_WRITES,))


async def test_bucket_with_a_fixed_profile_needs_a_new_node():
    verdict = judge((await build_world(2, profile="replica-2")).take_snapshot(), 2)
    assert verdict.commands[0].startswith("dwctl node join-token")


async def test_voter_that_needs_a_snapshot_does_not_count():
    world = await build_world(3)
    world.groups[CONTROL_GROUP][3].needs_snapshot = True
    assert judge(world.take_snapshot(), 2).outcome is Outcome.UNKNOWN
    assert judge(world.take_snapshot(), 3).outcome is Outcome.SERVES


@pytest.mark.parametrize(
    ("facts", "outcome", "told"),
    [
        ({"can_lead": False}, Outcome.UNKNOWN, "clock is wrong"),
        ({"is_full": True}, Outcome.RECOVERABLE, "metadata disk of n2, n3 is full"),
        ({"keyring_version": 1}, Outcome.UNKNOWN, "newest key"),
    ],
)
async def test_survivors_need_a_clock_space_and_the_keys(facts, outcome, told):
    snapshot = change_node((await build_world(3)).take_snapshot(), 1, keyring_version=2)
    verdict = judge(change_node(change_node(snapshot, 2, **facts), 3, **facts), 1)
    assert verdict.outcome is outcome
    assert told in verdict.reason


async def test_devices_on_one_disk_are_lost_together():
    snapshot = (await build_world(1, disks=(1, 1))).take_snapshot()
    verdict = WhatIf(snapshot).ask(Loss(), devices=[100])
    assert verdict.outcome is Outcome.LOST
    assert "also on sd1, and lost with it: 1 device" in verdict.notes[0]
    goal = BucketGoal(bucket="b", policy=Policy(goal=Goal.DEVICE), shards=(SHARD,), stock=snapshot.stock)
    assert GoalChecker(snapshot).check_goal(goal).state is GoalState.AT_RISK
    assert WhatIf((await build_world(1, disks=(1, 2))).take_snapshot()).ask(Loss(), devices=[100]).reads_continue


async def test_disk_of_a_node_that_does_not_report_its_disks_is_unknown():
    snapshot = (await build_world(3)).take_snapshot()
    snapshot = replace(snapshot, spaces={**snapshot.spaces, 100: replace(snapshot.spaces[100], disks=())})
    assert WhatIf(snapshot).ask(Loss(), devices=[100]).outcome is Outcome.UNKNOWN
    assert judge(snapshot, 1).outcome is Outcome.SERVES


def put_on_disks(snapshot, disks):
    """Returns the snapshot with each of these devices on the named disk."""
    moved = {d: replace(snapshot.spaces[d], disks=(DiskSet(disks=frozenset({disk})),)) for d, disk in disks.items()}
    return replace(snapshot, spaces={**snapshot.spaces, **moved})


@pytest.mark.parametrize("device", [100, 101])
async def test_outcome_is_unknown_when_both_copies_may_be_on_an_unidentified_disk(device):
    snapshot = (await build_world(1, disks=(1, 2))).take_snapshot()
    snapshot = put_on_disks(snapshot, {100: "sda@m", 101: "fuse.mergerfs 0:45@m"})
    verdict = WhatIf(snapshot).ask(Loss(), devices=[device])
    assert verdict.outcome is Outcome.UNKNOWN
    assert "fuse.mergerfs 0:45 cannot be identified" in verdict.reason
    goal = BucketGoal(bucket="b", policy=Policy(goal=Goal.DEVICE), shards=(SHARD,), stock=snapshot.stock)
    assert "cannot be identified" in GoalChecker(snapshot).check_goal(goal).reason


async def test_devices_on_one_unidentified_file_system_are_lost_together():
    snapshot = (await build_world(1, disks=(1, 2))).take_snapshot()
    snapshot = put_on_disks(snapshot, {100: "overlay 0:45@m", 101: "overlay 0:45@m"})
    assert WhatIf(snapshot).ask(Loss(), devices=[100]).outcome is Outcome.LOST


async def test_unidentified_disks_change_nothing_when_the_whole_machine_may_be_lost():
    snapshot = (await build_world(3, disks=(1, 2))).take_snapshot()
    disks = {view.device: f"virtiofs 0:{view.device}@{view.node}" for view in snapshot.devices}
    losses = judge_single_losses(WhatIf(put_on_disks(snapshot, disks)))
    assert {worst.verdict.outcome for worst in losses} == {Outcome.SERVES}


async def test_metadata_disk_of_one_node_is_recoverable_only_with_a_current_copy_and_the_key():
    snapshot = (await build_world(1, disks=(1, 2))).take_snapshot()

    def ask(**facts):
        return WhatIf(change_node(snapshot, 1, **facts)).ask(Loss(), data_dirs=[1])

    assert ask().outcome is Outcome.LOST
    copy, both = frozenset({100}), frozenset({100, 101})
    without_key = ask(copy_devices=copy, share_devices=copy)
    assert without_key.outcome is Outcome.LOST
    assert "but not its key" in without_key.notes[-1]
    for facts in ({"identity_disks": ()}, {"share_devices": both}, {"whole_key_devices": copy}):
        verdict = ask(copy_devices=copy, **facts)
        assert verdict.outcome is Outcome.RECOVERABLE
        assert verdict.commands == (f"systemctl start dwd # on n1, {WITH_EMPTY_DISK}",)
        assert ("reveals encrypted objects" in str(verdict.notes)) == ("whole_key_devices" in facts)


async def test_key_is_lost_when_only_one_disk_with_shares_survives():
    snapshot, both = (await build_world(1, disks=(1, 2))).take_snapshot(), frozenset({100, 101})
    what_if = WhatIf(change_node(snapshot, 1, copy_devices=both, share_devices=both))
    assert what_if.ask(Loss(), devices=[101], data_dirs=[1]).outcome is Outcome.LOST


@pytest.mark.parametrize("is_dead_already", [True, False])
async def test_restore_needs_force_when_a_data_disk_is_dead_too(is_dead_already):
    world = await build_world(1, disks=(1, 2, 3))
    if is_dead_already:
        world.set_device_state(101, DeviceState.FAILED)
    snapshot = change_node(world.take_snapshot(), 1, copy_devices=frozenset({100}), identity_disks=())
    verdict = WhatIf(snapshot).ask(Loss(), devices=[] if is_dead_already else [101], data_dirs=[1])
    assert verdict.commands[0] == f"dwd restore-metadata --config /etc/dwd/dwd.toml --force # on n1, {WITH_EMPTY_DISK}"


async def test_devices_outlive_the_metadata_disk_of_their_node():
    model = WhatIf((await build_world(3, profile="none")).take_snapshot())
    assert model.ask(Loss(), data_dirs=[1]).commands[2:] == ("dwctl help reinstall-one-of-several-nodes # for n1",)
    assert model.ask(Loss(), devices=[100], data_dirs=[1]).outcome is Outcome.LOST


async def test_fragments_on_a_node_that_was_removed_by_force_do_not_count():
    world = await build_world(5, profile="rs-2-1")
    world.remove_node(5)
    world.apply_layout()
    world.choose_members()
    assert judge(world.take_snapshot(), 1).outcome is Outcome.LOST


async def test_device_that_only_its_node_knows_yet_is_ignored():
    snapshot = (await build_world(3)).take_snapshot()
    joining = replace(snapshot, spaces={**snapshot.spaces, 199: snapshot.spaces[100]}, suspect_devices=frozenset({199}))
    assert judge_single_losses(WhatIf(joining)) == judge_single_losses(WhatIf(snapshot))


async def test_blocks_in_a_layout_that_this_node_lacks_are_unknown():
    assert judge(replace((await build_world(3)).take_snapshot(), lacks_layouts=True), 1).outcome is Outcome.UNKNOWN


async def test_mirror_whose_state_differs_is_not_counted_on():
    world = await build_world(2)
    world.alarm = "the only voter and its metadata mirror have different states"
    assert judge(world.take_snapshot(), 1).outcome is Outcome.UNKNOWN


async def test_rebuilt_blocks_count_only_once_they_are_scanned():
    world = await build_world(5, profile="rs-2-1")
    world.set_device_state(500, DeviceState.FAILED)
    assert judge(world.take_snapshot(), 1).outcome is Outcome.LOST
    world.repair(1)
    assert judge(world.take_snapshot(), 1).outcome is Outcome.UNKNOWN
    world.scan_blocks()
    assert judge(world.take_snapshot(), 1).outcome is Outcome.SERVES


async def test_device_that_came_back_without_fragments_proves_nothing():
    snapshot = replace((await build_world(3, profile="replica-2")).take_snapshot(), suspect_devices=frozenset({200}))
    assert judge(snapshot, 1).outcome is Outcome.UNKNOWN
    assert judge(snapshot, 2).outcome is Outcome.SERVES


@pytest.mark.parametrize(
    ("nodes", "used", "outcome"),
    [(4, 600, Outcome.SERVES), (4, 800, Outcome.RECOVERABLE), (6, 900, Outcome.RECOVERABLE), (3, 900, Outcome.SERVES)],
)
async def test_writes_stop_if_a_rebuild_that_adds_protection_fills_the_survivors(nodes, used, outcome):
    snapshot = (await build_world(nodes, profile="replica-3")).take_snapshot()
    spaces = {device: replace(space, used=used, free=1000 - used) for device, space in snapshot.spaces.items()}
    assert judge(replace(snapshot, spaces=spaces), 1).outcome is outcome


@pytest.mark.parametrize(
    ("nodes", "told"), [(4, "keeps serving"), (3, "recovered from the metadata mirror"), (2, "no replica left")]
)
async def test_plan_of_a_drain_says_what_the_remaining_nodes_survive(nodes, told):
    snapshot = (await build_world(nodes)).take_snapshot()
    facts = Facts(
        **{name: getattr(snapshot, name) for name in ("topology", "devices", "layout", "groups", "spaces")},
        loads=(),
        held_blocks=0,
        held_bytes=0,
        policies={Policy(): "b"},
    )
    departure = plan_departure(facts, snapshot.topology.nodes[-1], forecast=describe_node_loss_after)
    assert told in departure.estimates[-1]


async def test_status_names_the_worst_zone():
    losses = judge_single_losses(WhatIf((await build_world(3, zones="aab")).take_snapshot()))
    outcomes = {worst.level: (worst.verdict.outcome, worst.domains) for worst in losses}
    assert outcomes["zone"] == (Outcome.RECOVERABLE, ("a",))
    assert outcomes["node"] == (Outcome.SERVES, ("n1", "n2", "n3"))


async def test_alert_leaves_out_what_is_meant_to_have_one_copy():
    assert judge_redundant_data((await build_world(1)).take_snapshot()) == {}
    assert judge_redundant_data((await build_world(3, profile="none")).take_snapshot())["node"] is Outcome.SERVES
    world = await build_world(3, profile="replica-2")
    world.stop_node(3)
    assert judge_redundant_data(world.take_snapshot())["node"] is Outcome.LOST


def tell_health(snapshot, *, uncounted=()):
    reply = pb.ClusterStatusReply(health="healthy", uncounted_shards=uncounted)
    reply.redundancy.fully_redundant = True
    add_uncounted_losses(reply, snapshot)
    assert reply.redundancy.fully_redundant == (reply.health == "healthy") == (not reply.reasons)
    return reply.health


async def test_cluster_is_not_healthy_while_a_loss_is_uncounted():
    world = await build_world(4, profile="replica-3")
    assert tell_health(world.take_snapshot(), uncounted=[SHARD]) == "healthy"
    assert tell_health(replace(world.take_snapshot(), suspect_devices=frozenset({200}))) == "degraded"
    world.set_device_state(200, DeviceState.LOST)
    world.apply_layout()
    assert tell_health(world.take_snapshot(), uncounted=[SHARD]) == "degraded"


async def test_device_is_suspect_until_every_shard_leader_knows_of_its_return():
    views = [replace(view, changed_ms=view.device) for view in (await build_world(3)).take_snapshot().devices]
    replies = {node: pb.NodeStatusReply() for node in (1, 2, 3)}
    for node, reply in replies.items():
        reply.redundancy.stored.devices_changed_ms = 100 * node
        if node > 1:
            reply.shards.add(group=node, leads=True).stored.kinds.add(profile="replica-3", blocks=1)
    assert decode_node_reports(replies, [2, 3]).list_suspects(views) == {300}
