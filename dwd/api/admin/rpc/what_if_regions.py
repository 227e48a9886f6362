"""Judges the loss of whole regions, for `dwctl what-if --region`."""

from __future__ import annotations

from collections.abc import Sequence

from dwd.api.admin.context import AdminContext
from dwd.base.errors import InvalidArgument
from dwd.cluster.survival.core.verdict import Verdict


async def judge_region_loss(context: AdminContext, regions: Sequence[str]) -> Verdict:  # noqa: ARG001
    """Raises InvalidArgument."""
    raise InvalidArgument("what_if.regions", "regions cannot be assessed here", hint="run `dwctl failover readiness`")
