"""Builds the audit retention components of one node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import assert_never

from dwd.base.clock import Clock
from dwd.base.ids import ClusterId
from dwd.base.units import years_seconds
from dwd.features.audit.recording.ports import AuditLog, AuditReader
from dwd.features.audit.retention.anchors.ports import Anchor, AnchorKind, AnchorRow, trail_name
from dwd.features.audit.retention.anchors.region import RegionAnchor
from dwd.features.audit.retention.anchors.registry import Anchors
from dwd.features.audit.retention.anchors.remote import RemoteAnchor
from dwd.features.audit.retention.anchors.timestamp import TimestampAnchor
from dwd.features.audit.retention.archive import Archive
from dwd.features.audit.retention.archiver import Archiver
from dwd.features.audit.retention.expiry import Expiry
from dwd.features.audit.retention.full_log import FullLog
from dwd.features.audit.retention.reconciler import Reconciler
from dwd.meta.client import MetaClient
from dwd.objects.ports import Objects
from dwd.objects.transfer.remotes import Remotes
from dwd.regions.membership.ports import Links


class RetentionContext:
    """The retention components. `Archiver` and `Anchors` are workers. `Reconciler` explains `recoveries`."""

    def __init__(
        self,
        *,
        cluster: ClusterId,
        trail: AuditLog,
        reader: AuditReader,
        meta: MetaClient,
        objects: Objects,
        remotes: Remotes,
        links: Links,
        clock: Clock,
        recoveries: Callable[[], int],
        needed_from: Callable[[], Awaitable[int | None]] | None = None,
    ) -> None:
        self.vault = vault = Archive(meta=meta, objects=objects, reader=reader, clock=clock)
        self.trail = trail
        self.history = FullLog(cluster=cluster, reader=reader, vault=vault, clock=clock)
        self.archiver = Archiver(
            needed_from=needed_from,
            history=self.history,
            vault=vault,
            view=meta.view,
            clock=clock,
            reconciler=Reconciler(history=self.history, vault=vault, trail=trail, clock=clock, recoveries=recoveries),
            expiry=Expiry(vault=vault, reader=reader, trail=trail, clock=clock),
        )

        def locked_until() -> int:
            return clock.unix_ms() + 1000 * years_seconds(vault.years())

        def opened(name: str, row: AnchorRow) -> Anchor:
            match row.kind:
                case AnchorKind.REGION:
                    return RegionAnchor(
                        name=row.place, view=meta.view, links=links, reader=reader, clock=clock, restarts=row.restarts
                    )
                case AnchorKind.REMOTE:
                    return RemoteAnchor(
                        place=row.place,
                        cluster=cluster,
                        remotes=remotes,
                        locked_until=locked_until,
                        restarts=row.restarts,
                    )
                case AnchorKind.TIMESTAMP:
                    # An earlier anchor of this name may have had another authority.
                    folder = trail_name(f"stamps/{name}-{row.added_ms}", row.restarts) + "/"
                    return TimestampAnchor(url=row.place, authority=row.authority, folder=folder, vault=vault)
                case _:
                    assert_never(row.kind)

        self.anchors = Anchors(meta=meta, reader=reader, clock=clock, opened=opened, years=vault.years)
