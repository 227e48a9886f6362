"""Keeps the changes that another node has beyond a restored metadata copy.

A copy can be seconds old, while the mirror of a two-node cluster has every acknowledged change. On its first start, a
restored node therefore compares each group with the other members. If one of them is ahead, the node deletes the
restored replicas that add nothing, and runs a recovery from quorum loss, which restarts those groups on that member.

If the mirror does not answer, the node starts alone, in a new recovery epoch. The mirror then sets its replicas aside
when it returns (`late_mirror`), and the record of that recovery keeps their fragments from being removed as orphans.

Invariant: a restored replica is deleted only if a working replica elsewhere has all of its entries. After an
interruption, either the node asks for another restore, or `dwctl status` names the command that recovers the groups.
"""

import asyncio
from collections.abc import Collection, Iterable, Mapping
from contextlib import closing

import structlog

from dwd.api.admin.context import AdminContext
from dwd.api.admin.recoveries import is_recorded
from dwd.api.admin.rpc.recovery import apply_recovery, plan_recovery
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, GroupId, NodeId, hex_id
from dwd.base.units import join_first_few
from dwd.meta.store.databases import Databases
from dwd.net.rpc.channels import Channels
from dwd.node.context import NodeContext
from dwd.node.metadata_copy.rebuild import has_just_been_restored
from dwd.node.metadata_copy.search import MIRROR_REQUIRED
from dwd.raft.core.types import SnapshotMeta
from dwd.raft.log.store import RaftLog
from dwd.raft.quorum_loss.plan import (
    BROKEN,
    RESTORE_CHANCE_BITS,
    GroupPlan,
    NodeReport,
    RecoveryOrder,
    RecoveryPlan,
    next_restore_epoch,
)
from dwd.raft.rpc.epoch_check import fetch_reports

WAIT_SECONDS = 20.0
"""How long a restored node waits for the other members. They may be lost for good, so it then starts without them."""
RECOVER_SECONDS = 120.0
PAUSE_SECONDS = 0.5
ORDERED_BY = "dwd restore-metadata"
TAKEN_BACK_BY = "dwd restore-metadata --take-back"
OVERWRITE_UNUSABLE = "overwrite-unusable"
"""The name of the file with which the operator gives up the later changes in another node's unusable replicas."""
_log = structlog.get_logger("dwd.node")


async def drop_outdated_replicas(context: NodeContext, channels: Channels, log: RaftLog) -> bool:
    """Deletes the restored replicas that another node can replace with newer ones. Call it before Raft starts.

    Returns whether it deleted any, in which case `finish_restore` must recover them. Raises Unavailable if the mirror
    is required and does not answer, or if it cannot use replicas that may be newer.
    """
    restored = {group: found.compacted for group, found in log.recovered().items() if has_just_been_restored(found)}
    members = {member.node for position in restored.values() for member in position.configuration.members}
    peers = members - {context.identity.node_id}
    reports = await _wait_for_reports(context, channels, peers)
    current = [report for report in reports if report.epoch == context.epochs.current]
    outdated = select_outdated(restored, current)
    unusable = [group for group in list_unusable(restored, current) if group not in outdated]
    _require_mirror(context, is_silent=len(reports) < len(peers), unusable=unusable)
    # A new epoch fences all other nodes, so it is only for the voter of two nodes whose shards are mirrored.
    is_mirrored = len(peers) == 1 and CONTROL_GROUP in restored and restored.keys() - {CONTROL_GROUP, AUDIT_GROUP}
    if is_mirrored and not reports:
        await context.epochs.commit(build_restore_order(context, peers, restored, ordered_by=ORDERED_BY))
    if not outdated:
        return False
    _log.info("another node has later changes than the restored copy; recovering from it", groups=outdated)
    with closing(Databases(context.paths.groups, cluster=context.identity.cluster_id, files=context.files)) as stored:
        for group in outdated:
            await log.drop(group)
            await asyncio.to_thread(stored.discard, group)
    return True


def select_outdated(restored: Mapping[GroupId, SnapshotMeta], reports: Iterable[NodeReport]) -> list[GroupId]:
    """Returns the restored groups that are to continue on another node, or none if no other node is ahead.

    Groups in which that node is level go there too, so that the voters of a two-node cluster stay on one node.
    """
    ends = [
        (replica.group, (replica.last_term, replica.last_index), (position.term, position.index))
        for report in reports
        for replica in report.replicas
        if not replica.unfit and (position := restored.get(replica.group)) is not None
    ]
    if not any(theirs > own for _, theirs, own in ends):
        return []
    return sorted({group for group, theirs, own in ends if theirs >= own})


def list_unusable(restored: Mapping[GroupId, SnapshotMeta], reports: Iterable[NodeReport]) -> list[GroupId]:
    """Returns the restored groups of which another node has a replica that may be newer, but cannot be used."""
    groups = {
        replica.group
        for report in reports
        for replica in report.replicas
        if replica.unfit.startswith((BROKEN, "quarantined")) and (position := restored.get(replica.group)) is not None
        if replica.last_index > position.index or replica.unfit.startswith(BROKEN)
    }
    return sorted(groups)


def build_restore_order(
    context: NodeContext, peers: Iterable[NodeId], restored: Mapping[GroupId, SnapshotMeta], *, ordered_by: str
) -> RecoveryOrder:
    """Describes a recovery that fences `peers` and installs nothing, because this node's replicas are in place."""
    node, epoch = context.identity.node_id, context.epochs.current
    groups = tuple(
        GroupPlan(
            group=group, voters=(), survivors=(), chosen=node, committed=end.index, kept=end.index, losses_possible=True
        )
        for group, end in sorted(restored.items())
    )
    return RecoveryOrder(
        epoch=next_restore_epoch(epoch, context.rng.bits(RESTORE_CHANCE_BITS)),
        plan=RecoveryPlan(epoch=epoch, nodes=(node,), gone=tuple(sorted(peers)), alive=(), groups=groups),
        installations=(),
        ordered_by=ordered_by,
        ordered_unix_ms=context.clock.unix_ms(),
    )


async def finish_restore(context: AdminContext, order: RecoveryOrder | None, *, mirror_is_newer: bool) -> None:
    """Recovers the groups that a restore has left without a voter.

    `order` is the last one that this node executed. Call it at every start, since the last may have been cut short.
    """
    if mirror_is_newer or (order and order.ordered_by == TAKEN_BACK_BY and not is_recorded(order, context.meta.view)):
        await recover_from_mirror(context)


async def recover_from_mirror(context: AdminContext) -> None:
    """Restarts the groups that a restore has left without a voter. It never fences a node."""
    deadline = context.clock.monotonic() + RECOVER_SECONDS
    plan_hash, reason = "", "a node does not respond"
    while context.clock.monotonic() < deadline:
        try:
            if not plan_hash and not (plan := await plan_recovery(context, ())).gone:
                plan_hash = plan.hash
            if plan_hash:
                async for progress in apply_recovery(context, plan_hash, (), ordered_by=ORDERED_BY):
                    _log.info("recovering from the other node", step=progress.step)
                return
        except DwError as error:
            if error.code == "recover.quorum_alive":
                return
            reason, plan_hash = error.message, plan_hash if error.retryable else ""
        await asyncio.sleep(PAUSE_SECONDS)
    _log.error("cannot recover from the other node", error=reason, hint="run `dwctl cluster recover plan`")


async def _wait_for_reports(context: NodeContext, channels: Channels, peers: Collection[NodeId]) -> list[NodeReport]:
    deadline = context.clock.monotonic() + WAIT_SECONDS
    reports = await fetch_reports(channels, peers)
    if silent := set(peers) - reports.keys():
        _log.warning(
            "waiting for nodes that may have later changes", nodes=sorted(map(hex_id, silent)), hint="start those nodes"
        )
    while silent and context.clock.monotonic() < deadline:
        await asyncio.sleep(PAUSE_SECONDS)
        reports |= await fetch_reports(channels, silent)
        silent -= reports.keys()
    return list(reports.values())


def _require_mirror(context: NodeContext, *, is_silent: bool, unusable: Collection[GroupId]) -> None:
    """Raises Unavailable if starting would overwrite later changes, or give up those that the operator requires."""
    if context.files.exists(consent := context.paths.data / OVERWRITE_UNUSABLE):
        context.files.remove(consent)
    elif unusable:
        groups = join_first_few([f"group {group}" for group in unusable])
        raise Unavailable(
            "node.mirror_required",
            f"the other node may have later changes in {groups}, but its replica has failed or is quarantined",
            hint=(
                "if it has failed, stop this node, fix the fault that the other has logged, and restart both; to give "
                f"up only those changes, keep a copy of the other node's data_dir, and create the file {consent}"
            ),
        )
    if context.files.exists(required := context.paths.data / MIRROR_REQUIRED):
        if is_silent:
            hint = f"start the other node, and then this one; to start without it, delete {required}"
            raise Unavailable("node.mirror_required", "the other node may have later changes, and is down", hint=hint)
        context.files.remove(required)
    if is_silent:
        _log.warning(
            "starting from the restored copy, without later changes",
            hint="see `dwd set-aside list` on nodes that return",
        )
