"""Takes the snapshot of the cluster that `dwctl why` explains, from the current node status and repair status."""

import asyncio
from collections.abc import Iterable, Sequence
from dataclasses import replace

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc import healing, status
from dwd.api.admin.rpc.cluster_settings.in_use import check_all_on_nodes
from dwd.api.admin.rpc.snapshot import decode_snapshot
from dwd.api.admin.snapshot import ClusterSnapshot, DeferredRepair
from dwd.base.ids import NodeId, parse_hex_id
from dwd.cluster.survival.core.dead import AUTOPILOT, dead_nodes
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.queries import Topology
from dwd.pb.admin.v1 import heal_pb2, settings_pb2


async def take_snapshot(context: AdminContext) -> ClusterSnapshot:
    """Collects the status, repair progress and settings of every node."""
    cluster, heal, settings = await asyncio.gather(
        status.cluster_status(context), healing.fetch_heal_status(context), check_all_on_nodes(context)
    )
    snapshot = decode_snapshot(cluster, lambda node: context.host.last_contact(NodeId(parse_hex_id(node))))
    snapshot = add_deferred_repairs(snapshot, heal)
    return add_pending_changes(
        snapshot, settings, context.meta.view.topology(), context.jobs.live(), cluster.now_unix_ms
    )


def add_pending_changes(
    snapshot: ClusterSnapshot,
    settings: Iterable[settings_pb2.SettingOnNode],
    topology: Topology,
    live: Sequence[JobRow],
    now_ms: int,
) -> ClusterSnapshot:
    """Returns a copy of the snapshot with pending changes added to each node.

    One kind of pending change is a setting that the node has not applied. The other is the automatic removal of a dead
    node by autopilot. For that, the snapshot says what the removal is waiting for.
    """
    behind = {entry.node: entry for entry in settings if entry.behind}
    dead = dead_nodes(topology, live, now_ms) if AUTOPILOT.effective_value(topology) else []
    waits = {
        entry.row.name: entry.waits_for or "removal is due and starts once the safety check passes" for entry in dead
    }
    nodes = []
    for node in snapshot.nodes:
        reported = behind.get(node.name, settings_pb2.SettingOnNode())
        unapplied = tuple(dict.fromkeys(reported.behind))
        nodes.append(replace(node, unapplied=unapplied, unapplied_why=reported.why, autopilot=waits.get(node.name, "")))
    return replace(snapshot, nodes=tuple(nodes))


def add_deferred_repairs(snapshot: ClusterSnapshot, heal: heal_pb2.HealStatusReply) -> ClusterSnapshot:
    repairs = (
        DeferredRepair(
            block=parked.block,
            place=f"{parked.bucket}/{parked.key}",
            reason=parked.reason,
            tries=parked.tries,
            again_seconds=parked.again_seconds,
        )
        for parked in heal.parked
    )
    return replace(snapshot, parked=tuple(repairs))
