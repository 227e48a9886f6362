"""What one more loss costs, and whether goals are kept."""

from dataclasses import replace
from itertools import combinations

import pytest

from dwd.base.errors import SafetyRefused
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId
from dwd.base.policy import Goal, Policy
from dwd.blocks.placement.core.losses import domain_of
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.cluster.decommission.core.facts import Space, sum_spaces
from dwd.cluster.survival.core.forecast import require_achievable
from dwd.cluster.survival.core.goals import BucketGoal, GoalChecker, GoalState, GoalStatus
from dwd.cluster.survival.core.loss_analysis import LossAnalysis
from dwd.cluster.survival.core.snapshot import BlockCounts, sum_block_counts
from dwd.cluster.survival.core.tree import build_domain_tree
from dwd.meta.core.absences import AbsenceKind, Notice, absence_command
from dwd.meta.core.shard.queries import Holding
from dwd.raft.core.types import Configuration, MemberRole
from tests.unit.cluster.survival.site import THREE_ZONES, Site, site, virtual

UNEVEN = ("a/r1", "a/r1", "a/r2", "b/r1", "b/r2", "c", "c")


def verdict(at: Site, goal: Goal, profile: str = "auto") -> GoalStatus:
    aim = BucketGoal(bucket="photos", policy=Policy(profile=profile, goal=goal), shards=(GroupId(1),), stock=at.stock)
    return GoalChecker(at.picture()).check_goal(aim)


def check(at: Site, goal: Goal, profile: str = "auto") -> None:
    aim = BucketGoal(bucket="photos", policy=Policy(profile=profile, goal=goal), shards=(GroupId(1),))
    require_achievable([aim], at.topology(), at.blocks.devices().values(), at.blocks.layout())


@pytest.mark.parametrize("stored", ["rs-4-2", "replica-3", "none"])
@virtual
async def test_every_cost_is_what_counting_each_partition_by_hand_gives(stored: str) -> None:
    picture, scheme = site(UNEVEN, stored=stored).picture(), parse_scheme(stored)
    layout = picture.in_use[0]
    stripes = [layout.device_list(partition)[: scheme.fragments] for partition in range(layout.partitions)]
    nodes = [row.node for row in picture.topology.nodes]
    for off in [(), *combinations(nodes, 1), *combinations(nodes, 2)]:
        outlook = LossAnalysis(picture, without=off)
        for level in (Goal.ZONE, Goal.RACK, Goal.NODE):
            for domain in {domain_of(view, level) for view in picture.devices}:
                gone = [view for view in picture.devices if view.node in off or domain_of(view, level) == domain]
                worst = max(sum(view.device in stripe for view in gone) for stripe in stripes)
                votes = len(picture.groups[0].voters - {view.node for view in gone}) - 3
                cost = outlook.compute_margin_after_loss(level, domain)
                assert (cost.fragments_spare, bool(cost.unreadable)) == (scheme.parity - worst, worst > scheme.parity)
                assert (cost.votes_spare, len(cost.stopped)) == (votes, 3 if votes < 0 else 0)


@virtual
async def test_a_group_stops_with_its_last_copy_although_witnesses_are_a_quorum() -> None:
    picture = site(("a", "b", "c")).picture()
    first, *others = picture.groups[0].configuration.members
    members = (first, *(replace(one, role=MemberRole.WITNESS) for one in others))
    outlook = LossAnalysis(
        replace(picture, groups=(replace(picture.groups[0], configuration=Configuration(members=members)),))
    )
    assert outlook.compute_margin_after_loss(Goal.NODE, first.node).stopped == (CONTROL_GROUP,)
    assert outlook.compute_margin_after_loss(Goal.NODE, others[0].node).stopped == ()


@virtual
async def test_the_tree_sums_fill_and_health_upwards_and_leaves_out_racks_nobody_named() -> None:
    at = site(UNEVEN)
    at.down(3)
    at.apply(absence_command(AbsenceKind.MAINTENANCE, NodeId(3), Notice(seconds=60)))
    rows = [
        (depth, b.name, b.health, b.notes, b.used_bytes)
        for depth, b in build_domain_tree(at.picture()).walk()
        if b.level != "device"
    ]
    assert rows[:7] == [
        (0, "", "degraded", (), 1500),
        (1, "a", "degraded", (), 500),
        (2, "r1", "up", (), 500),
        (3, "n1", "up", (), 250),
        (3, "n2", "up", (), 250),
        (2, "r2", "down", ("maintenance",), 0),
        (3, "n3", "down", ("maintenance",), 0),
    ]
    assert [row[:2] for row in rows[-3:]] == [(1, "c"), (2, "n6"), (2, "n7")]


@virtual
async def test_tree_counts_a_file_system_once_although_devices_share_it() -> None:
    picture = site(("a", "b", "c")).picture()
    shared = {device: replace(space, file_system=("vda", 7)) for device, space in picture.spaces.items()}
    tree = build_domain_tree(replace(picture, spaces=shared))
    assert len({(branch.used_bytes, branch.total_bytes) for _, branch in tree.walk()}) == 1


@pytest.mark.parametrize(
    ("devices", "free", "total"),
    [
        ([("tank", 1, 1_000, 100, 0), ("tank", 2, 110, 100, 0)], 100, 1_010),
        ([("vda", 1, 1_000, 150, 50)] * 3, 250, 1_000),
        ([("vda", 1, 1_000, 150, 50), ("vdb", 1, 500, 100, 0)], 250, 1_500),
    ],
)
def test_sum_counts_each_dataset_and_trash_and_shared_free_space_once(devices, free, total) -> None:
    spaces = [Space(file_system=(d[0],), dataset=d[1], total=d[2], free=d[3], trash=d[4]) for d in devices]
    assert sum_spaces(spaces) == Space(free=free, total=total)


@virtual
async def test_a_goal_is_kept_until_a_node_is_down_and_then_at_risk() -> None:
    at = site()
    assert verdict(at, Goal.ZONE).state is GoalState.KEPT
    at.down(6)  # it has no vote
    found = verdict(at, Goal.ZONE)
    assert (found.state, found.reason[:59]) == (
        GoalState.AT_RISK,
        "blocks with profile rs-4-2 would be unreadable without zone",
    )
    assert verdict(at, Goal.NODE).state is GoalState.KEPT
    at.down(3)
    assert "the control group would have no quorum without zone" in verdict(at, Goal.ZONE).reason
    at.down(1, 2)
    assert verdict(at, Goal.DEVICE).reason == "its metadata has no quorum"


@virtual
async def test_a_goal_is_not_kept_by_blocks_that_were_stored_before_it() -> None:
    found = verdict(site(stored="rs-4-1"), Goal.ZONE)
    assert found.state is GoalState.NOT_KEPT
    assert found.reason.startswith("10 blocks of rs-4-1 would not survive the loss of zone")
    assert "set-profile photos auto" in found.remedy


@pytest.mark.parametrize(
    "stock",
    [sum_block_counts([Holding(profile="rs-4-2", missing=0, lent=True, blocks=2)]), BlockCounts(silent=(GroupId(1),))],
    ids=["lent", "silent"],
)
@virtual
async def test_a_goal_is_at_risk_while_the_layout_proves_nothing(stock: BlockCounts) -> None:
    at = site()
    at.stock = stock
    assert verdict(at, Goal.ZONE).state is GoalState.AT_RISK


@pytest.mark.parametrize(
    ("places", "goal", "profile", "refusal"),
    [
        (THREE_ZONES, Goal.ZONE, "auto", ""),
        (THREE_ZONES, Goal.ZONE, "rs-4-1", "rs-4-1 does not survive the loss of zone"),
        (THREE_ZONES, Goal.DEVICE, "none", "none does not survive the loss of device"),
        (("a", "b", "a", "b"), Goal.ZONE, "replica-3", "the control group would have no quorum without zone a"),
        (("a",), Goal.NODE, "auto", "the control group would have no quorum without node n1"),
        (("a/1", "a/1", "a/1", "a/2", "a/2", "a/3", "a/3"), Goal.RACK, "auto", ""),
        (("a/1", "a/1", "a/2", "a/2"), Goal.RACK, "auto", "without rack"),
    ],
)
@virtual
async def test_a_goal_is_checked_when_set(places: tuple[str, ...], goal: Goal, profile: str, refusal: str) -> None:
    at = site(places)
    if not refusal:
        at.down(2)  # what is down now decides nothing
        check(at, goal, profile)
        return
    with pytest.raises(SafetyRefused, match=refusal):
        check(at, goal, profile)


@virtual
async def test_a_silent_node_counts_as_lost_before_control_has_noted_it() -> None:
    picture = site().picture()
    silent = replace(picture, spaces={device: space for device, space in picture.spaces.items() if device != 106})
    assert LossAnalysis(silent).compute_margin_after_loss(Goal.ZONE, "z1").unreadable == ("rs-4-2",)
    assert [one.name for _, one in build_domain_tree(silent).walk() if one.health == "unreachable"][:1] == ["n6"]
