"""Builds the audit retention components of one node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from dwd.base.clock import Clock
from dwd.base.ids import ClusterId
from dwd.features.audit.recording.ports import AuditLog, AuditReader
from dwd.features.audit.retention.archive import Archive
from dwd.features.audit.retention.archiver import Archiver
from dwd.features.audit.retention.expiry import Expiry
from dwd.features.audit.retention.full_log import FullLog
from dwd.features.audit.retention.reconciler import Reconciler
from dwd.meta.client import MetaClient
from dwd.objects.ports import Objects


class RetentionContext:
    """The retention components. `Archiver` is a worker. `Reconciler` explains `recoveries`."""

    def __init__(
        self,
        *,
        cluster: ClusterId,
        audit: AuditLog,
        reader: AuditReader,
        meta: MetaClient,
        objects: Objects,
        clock: Clock,
        recoveries: Callable[[], int],
        needed_from: Callable[[], Awaitable[int | None]] | None = None,
    ) -> None:
        self.archive = archive = Archive(meta=meta, objects=objects, reader=reader, clock=clock)
        self.audit = audit
        self.history = FullLog(cluster=cluster, reader=reader, archive=archive, clock=clock)
        self.archiver = Archiver(
            needed_from=needed_from,
            history=self.history,
            archive=archive,
            view=meta.view,
            clock=clock,
            reconciler=Reconciler(
                history=self.history, archive=archive, audit=audit, clock=clock, recoveries=recoveries
            ),
            expiry=Expiry(archive=archive, reader=reader, audit=audit, clock=clock),
        )
