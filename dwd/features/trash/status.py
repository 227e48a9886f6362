"""Adds the trash to the cluster's status."""

from __future__ import annotations

from dwd.base import gates
from dwd.base.ids import CONTROL_GROUP
from dwd.features.context import FeatureContext
from dwd.features.trash.survey import compute_reach_seconds, get_survey
from dwd.meta.trash.settings import trash_seconds
from dwd.pb.admin.v1 import admin_pb2 as pb

REMOTE_SECONDS = 5.0


async def add_trash(context: FeatureContext, reply: pb.ClusterStatusReply) -> None:
    """Adds the period, and the contents if every shard can be read."""
    if context.meta.version(CONTROL_GROUP) < gates.TRASH:  # an old store reports its status while it upgrades itself
        return
    reply.trash.period_seconds = trash_seconds(context.meta.view.topology())
    survey = get_survey(context)
    if reply.unknown_shards or await survey.refresh(remote_seconds=REMOTE_SECONDS):
        return
    totals = survey.list_totals()
    reply.trash.entries = sum(total.entries for total in totals)
    reply.trash.bytes = sum(total.size for total in totals)
    reply.trash.reach_seconds = compute_reach_seconds(totals, reply.now_unix_ms)
