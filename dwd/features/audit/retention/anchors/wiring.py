"""Builds the audit log's anchors, which store its Merkle roots externally.

This module is loaded once an anchor is configured, or when the audit API is used.
"""

from typing import assert_never

from dwd.base.units import years_to_seconds
from dwd.features.audit.recording.metrics import ANCHOR_BEHIND
from dwd.features.audit.retention.anchors.ports import Anchor, AnchorKind, AnchorRow, log_name
from dwd.features.audit.retention.anchors.region import RegionAnchor
from dwd.features.audit.retention.anchors.registry import Anchors
from dwd.features.audit.retention.anchors.remote import RemoteAnchor
from dwd.features.audit.retention.anchors.timestamp import TimestampAnchor
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.context import FeatureContext, per_node
from dwd.objects.transfer.remotes import Remotes


@per_node
def anchors_of(context: FeatureContext) -> Anchors:
    meta, clock, retention = context.meta, context.clock, retention_context(context)
    archive, reader = retention.archive, retention.history.reader

    def compute_lock_expiry() -> int:
        return clock.unix_ms() + 1000 * years_to_seconds(archive.retention_years())

    def open_anchor(name: str, row: AnchorRow) -> Anchor:
        match row.kind:
            case AnchorKind.REGION:
                return RegionAnchor(
                    name=row.place,
                    view=meta.view,
                    links=context.regions.links,
                    reader=reader,
                    clock=clock,
                    restarts=row.restarts,
                )
            case AnchorKind.REMOTE:
                return RemoteAnchor(
                    place=row.place,
                    cluster=context.cluster,
                    remotes=context.get(Remotes),
                    locked_until=compute_lock_expiry,
                    restarts=row.restarts,
                )
            case AnchorKind.TIMESTAMP:
                # An earlier anchor of this name may have had another authority.
                folder = log_name(f"stamps/{name}-{row.added_ms}", row.restarts) + "/"
                return TimestampAnchor(url=row.place, authority=row.authority, folder=folder, archive=archive)
            case _:
                assert_never(row.kind)

    return Anchors(meta=meta, reader=reader, clock=clock, opened=open_anchor, years=archive.retention_years)


def workers(context: FeatureContext) -> tuple[Anchors]:
    context.stack.callback(ANCHOR_BEHIND.watch(anchors_of(context).measure_lags))
    return (anchors_of(context),)
