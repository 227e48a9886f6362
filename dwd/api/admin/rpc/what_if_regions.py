"""Judges the loss of whole regions, for `dwctl what-if --region`."""

from __future__ import annotations

from collections.abc import Sequence

from dwd.api.admin.context import AdminContext
from dwd.base.errors import InvariantViolation
from dwd.cluster.survival.core.verdict import Verdict
from dwd.regions.failover.core.loss_findings import summarize_loss


async def judge_region_loss(context: AdminContext, regions: Sequence[str]) -> Verdict:
    """Raises NotFound outside a federation or for an unknown region, and the errors of `MetaClient`."""
    if (monitor := context.regions.failover.readiness) is None:
        raise InvariantViolation("the node has no readiness monitor")
    return summarize_loss(*await monitor.judge(regions))
