"""Tells the cluster that a node is about to restart. Every release heeds these notices.

    failover      it is not ready, leads nothing, and ends connections after their next answer; it refuses no client
    maintenance   what it holds is not rebuilt elsewhere, and its alerts are muted

Invariants:
* The notices run out by themselves, so an upgrade that is abandoned leaves none behind.
* The notice of an operator is neither replaced nor withdrawn.
"""

from __future__ import annotations

from collections.abc import Collection

from dwd.base.errors import Conflict
from dwd.base.ids import NodeId
from dwd.features.upgrade.context import UpgradeContext
from dwd.meta.core.absences import AbsenceKind, Notice, absences, announcement
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.jobs.kinds import RunningJob

NOTICE_SECONDS = 900
BY = "the upgrade"
_KINDS = (AbsenceKind.MAINTENANCE, AbsenceKind.FAILOVER)


async def announce(context: UpgradeContext, job: RunningJob, nodes: Collection[NodeId], release: str) -> None:
    """The only node of a cluster has nobody to fail over to."""
    topology, now_ms = await context.meta.read(GetTopology(), deadline=context.deadline()), context.clock.unix_ms()
    notice = Notice(seconds=NOTICE_SECONDS, job=job.id, by=BY, reason=f"it changes to {release}", asked_ms=now_ms)
    for kind in _KINDS if len(topology.nodes) > 1 else (AbsenceKind.MAINTENANCE,):
        others = {node for node, one in absences(topology, kind).items() if one.notice.by != BY and one.holds(now_ms)}
        for node in nodes:
            if node not in others:
                await job.control(announcement(kind, node, notice))


async def withdraw(context: UpgradeContext, job: RunningJob, *, node: NodeId | None = None, own: bool = False) -> None:
    """Withdraws the notices about one node, or about all. With `own`, those of other jobs stay."""
    topology = await context.meta.read(GetTopology(), deadline=context.deadline())
    for kind in reversed(_KINDS):
        for one in absences(topology, kind).values():
            if one.notice.by == BY and node in {None, one.node} and (one.notice.job == job.id or not own):
                try:
                    await job.control(one.withdrawal())
                except Conflict as error:
                    if error.code != "meta.setting_changed":  # it has run out, or somebody has replaced it
                        raise
