"""Checks that the rest of the cluster can keep working while some nodes are switched off.

Nodes that are already failed over count as off, because operators may shut them down at any time. The only
voter of two nodes counts as having handed its votes to the other, if it can.

A failover is always refused unless:
* a node is left to serve clients;
* every Raft group keeps a quorum and a leader;
* every stored block stays readable.

Two more conditions must hold, but `--force` overrides them:
* Every bucket still accepts writes.
* Every block is stored where its layout says. The readability check assumes this.
"""

from collections.abc import Collection, Iterator, Mapping

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, NodeId
from dwd.base.policy import Policy
from dwd.base.settings.declaration import TIER
from dwd.base.units import counted, format_bytes, join_first_few
from dwd.blocks.placement.one_node_writes import ENABLE_COMMAND, Permission
from dwd.cluster.decommission.core.facts import group_name
from dwd.cluster.decommission.core.quorum import format_group_names
from dwd.cluster.failover.core.successors import eligible_nodes, list_leader_candidates
from dwd.cluster.failover.core.votes import assume_votes_handed_over, explain_kept_votes, plan_vote_moves
from dwd.cluster.survival.core.loss_analysis import Cost, LossAnalysis
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.cluster.survival.core.what_if import WhatIf
from dwd.cluster.survival.core.write_check import Capacity, predict_write
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.lookup import node_name


@frozen
class Preflight:
    """The result of the safety checks before a failover.

    `proofs` describe what keeps working, and are stable between calls. `estimates` change with traffic. `--force`
    overrides `refusals`, but never `blockers`.
    """

    proofs: tuple[str, ...]
    estimates: tuple[str, ...]
    warnings: tuple[str, ...]
    refusals: tuple[str, ...]
    blockers: tuple[str, ...]


def run_preflight_checks(
    picture: SurvivalSnapshot, going: Collection[NodeId], policies: Mapping[Policy, str]
) -> Preflight:
    """Checks that the nodes in `going` can be shut down. `policies` maps each policy in use to one of its buckets."""
    off = {*going, *list_absences(picture.topology, AbsenceKind.FAILOVER)}
    topology = picture.topology
    successors = {node_name(topology, move.target) for move in plan_vote_moves(topology, picture.groups, going)}
    picture = assume_votes_handed_over(picture, going)
    analysis = LossAnalysis(picture, without=off)
    cost = analysis.compute_current_margin()
    free_bytes = {
        view.device: picture.spaces[view.device].free for view in analysis.devices if view.device in picture.spaces
    }
    writes = list(_predict_writes(picture, policies, off))
    serving = len(LossAnalysis(picture, without=off.difference(going)).nodes)
    return Preflight(
        proofs=(
            *(f"metadata: {name} becomes the only voter" for name in sorted(successors)),
            f"metadata: every group keeps its quorum, with {counted(cost.votes_spare or 0, 'vote')} to spare",
            "data: every stored block stays readable",
            *dict.fromkeys(f"writes: {text}" for text, possible in writes if possible),
            f"clients: {len(analysis.nodes)} of {counted(serving, 'node')} continue serving",
        ),
        estimates=tuple(_list_estimates(cost, serving, len(analysis.nodes), sum(free_bytes.values()))),
        warnings=("one more failure may stop the cluster until the failover is reverted",)
        if cost.votes_spare == 0
        else (),
        refusals=(*(text for text, possible in writes if not possible), *picture.stock.list_caveats()),
        blockers=tuple(_list_blockers(analysis, cost, going)),
    )


def _list_blockers(analysis: LossAnalysis, cost: Cost, going: Collection[NodeId]) -> Iterator[str]:
    snapshot = analysis.picture
    if not analysis.nodes:
        yield "no node would be left to serve clients"
        return
    if cost.stopped:
        before = set(list_absences(snapshot.topology, AbsenceKind.FAILOVER)).difference(going)
        names = join_first_few(sorted(node_name(snapshot.topology, node) for node in before))
        yield f"{_format_groups(cost.stopped)} would have no quorum" + (
            f" (already failed over: {names})" if before else ""
        )
        yield from explain_kept_votes(snapshot.topology, snapshot.groups, going)
    eligible = eligible_nodes(snapshot.topology).difference(going)
    led = (group for group in snapshot.groups if group.leader in going and group.group not in cost.stopped)
    if no_successor := [group.group for group in led if not list_leader_candidates(group, eligible)]:
        yield f"no other voter could lead {_format_groups(no_successor)}"
    if changing := [group.group for group in snapshot.groups if group.configuration.is_joint]:
        yield f"a voter change is in progress in {_format_groups(changing)}"
    if cost.unreadable:
        yield (
            f"blocks with profile {', '.join(cost.unreadable)} would be unreadable: "
            "it stores the last copies that they need"
        )
        off = {*going, *list_absences(snapshot.topology, AbsenceKind.FAILOVER)}
        if silent := snapshot.describe_silent_devices(off):
            yield silent


def _predict_writes(
    snapshot: SurvivalSnapshot, policies: Mapping[Policy, str], off: Collection[NodeId]
) -> Iterator[tuple[str, bool]]:
    """Yields, for each bucket policy, a description of how new data would be stored, and whether writes would work."""
    model = WhatIf(snapshot)
    capacity = model.writes.find_capacity(model.hardware.list_devices(off))
    if capacity is None:
        return
    for policy, bucket in sorted(policies.items(), key=lambda item: item[1]):
        write = predict_write(policy, TIER.effective_value(snapshot.topology), capacity)
        if write is None:
            for name in snapshot.policies.get(policy, (bucket,)):
                permission = model.writes.judge_one_node_write(name, policy, capacity)
                yield _describe_one_node_write(name, permission, capacity)
                if permission is not Permission.ALLOWED:
                    break
        elif write.omitted:
            yield f"{write.wanted.scheme} is temporarily written with fewer copies", True
        else:
            how = "normally" if write.scheme == write.wanted else f"temporarily as {write.scheme.scheme}"
            yield f"{write.wanted.scheme} is written {how}", True


def _describe_one_node_write(bucket: str, permission: Permission, capacity: Capacity) -> tuple[str, bool]:
    if permission is Permission.ALLOWED:
        return "new objects are stored on one node, and repair adds their second copy later", True
    remedy = f"; to accept one copy meanwhile, run `{ENABLE_COMMAND}`" if permission is Permission.NOT_ENABLED else ""
    return f"bucket {bucket} would be unwritable; free space is left only on: {capacity.writable}{remedy}", False


def _list_estimates(cost: Cost, serving: int, left: int, room: int) -> Iterator[str]:
    if cost.fragments_spare is not None:
        yield f"the least redundant block has {counted(cost.fragments_spare, 'fragment')} to spare"
    if left:
        yield (
            f"each remaining node gets {serving / left:.2f} times its current clients; {format_bytes(room)} is "
            "free in total"
        )


def _format_groups(groups: Collection[GroupId]) -> str:
    return format_group_names([group_name(group) for group in groups])
