"""The voter of two nodes may be shut down if its mirror can take its votes, and a refusal says why it cannot."""

from dataclasses import replace

import pytest

from dwd.base.ids import NodeId, ReplicaId
from dwd.base.policy import Policy
from dwd.cluster.failover.core.preflight import run_preflight_checks
from dwd.cluster.failover.core.votes import plan_vote_moves
from dwd.features.upgrade.core.preflight import check_quorum
from dwd.meta.core.absences import AbsenceKind, Notice, absence_command
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.rows import NodeStanding
from dwd.meta.core.pins import encode_pin, make_pin_from_members, pin_setting_name
from dwd.meta.core.versions import NEWEST
from dwd.raft.core.types import Configuration, Member, MemberRole
from tests.support.fakes.virtual_time import run_mortally
from tests.unit.cluster.survival.site import site

VOTER, MIRROR = NodeId(1), NodeId(2)
MEMBERS = Configuration(
    members=(
        Member(node=VOTER, replica=ReplicaId(1), role=MemberRole.VOTER),
        Member(node=MIRROR, replica=ReplicaId(2), role=MemberRole.LEARNER),
    )
)


def take_snapshot(*commands, standing=NodeStanding.ACTIVE, **facts):
    async def take():
        at = site(("z1", "z2"), stored="replica-2", shards=1)
        for command in commands:
            at.apply(command)
        return at.picture()

    snapshot = run_mortally(take())
    voter, mirror = snapshot.topology.nodes
    nodes = (replace(voter, version_newest=NEWEST), replace(mirror, standing=standing))
    facts = {"configuration": MEMBERS, "working": frozenset({VOTER, MIRROR}), **facts}
    groups = tuple(replace(group, **facts) for group in snapshot.groups)
    return replace(snapshot, topology=replace(snapshot.topology, nodes=nodes), groups=groups)


def check_shutdown(snapshot, node):
    return run_preflight_checks(snapshot, {node}, {Policy(profile="replica-2"): "photos"})


def test_either_node_may_be_shut_down_when_the_mirror_is_in_sync():
    snapshot = take_snapshot()
    moves = plan_vote_moves(snapshot.topology, snapshot.groups, {VOTER})
    assert [(move.group, move.target, move.with_vote) for move in moves] == [(0, MIRROR, True), (1, MIRROR, True)]
    assert check_shutdown(snapshot, VOTER).blockers == check_shutdown(snapshot, MIRROR).blockers == ()
    assert "metadata: n2 becomes the only voter" in check_shutdown(snapshot, VOTER).proofs
    assert plan_vote_moves(snapshot.topology, snapshot.groups, {MIRROR}) == ()
    assert check_quorum(snapshot).passed


PIN = SetSetting(name=pin_setting_name(1), value=encode_pin(make_pin_from_members(1, MEMBERS)))


@pytest.mark.parametrize(
    ("commands", "changes", "reason"),
    [
        ((), {"lagging": frozenset({MIRROR})}, "behind"),
        ((), {"working": frozenset({VOTER})}, "down"),
        ((), {"standing": NodeStanding.DRAINING}, "drained"),
        ((PIN,), {}, "the vote of group 1 cannot be handed over: the members are pinned"),
    ],
)
def test_shutdown_is_refused_with_the_reason_when_a_vote_must_stay(commands, changes, reason):
    snapshot = take_snapshot(*commands, **changes)
    assert reason in "; ".join(check_shutdown(snapshot, VOTER).blockers)
    assert not check_quorum(snapshot).passed


def test_no_vote_goes_to_a_node_that_is_failed_over():
    snapshot = take_snapshot(absence_command(AbsenceKind.FAILOVER, MIRROR, Notice()))
    assert plan_vote_moves(snapshot.topology, snapshot.groups, {VOTER}) == ()
