"""Builds the archive of the audit log on one node, and the worker that fills it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import cast

from dwd.api.admin.recoveries import list_recovery_records as recovery_records
from dwd.base.clock import Clock
from dwd.base.errors import SafetyRefused
from dwd.base.ids import CONTROL_GROUP, ClusterId
from dwd.base.settings.declaration import Values
from dwd.base.settings.keys import CLUSTER
from dwd.base.settings.proposal import Proposal
from dwd.features.audit.recording.bootstrap import Restart
from dwd.features.audit.recording.context import AuditContext
from dwd.features.audit.recording.ports import AuditLog, AuditReader
from dwd.features.audit.retention.archive import Archive
from dwd.features.audit.retention.archiver import Archiver, Expiry, Reconciler
from dwd.features.audit.retention.full_log import FullLog
from dwd.features.audit.retention.settings import RETENTION_YEARS
from dwd.features.context import FeatureContext, per_node
from dwd.meta.client import MetaClient
from dwd.meta.core.audit.commands import RENEWAL_VERSION
from dwd.objects.ports import Objects
from dwd.objects.service import ObjectService
from dwd.runtime import lazy


class RetentionContext:
    """Builds the components that archive the audit log, including the `Archiver` worker.

    `recoveries` returns the number of cluster recoveries plus audit log restarts.
    """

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


@per_node
def retention_context(context: FeatureContext) -> RetentionContext:
    restart = Restart(meta=context.meta, clock=context.clock)

    def count_recoveries() -> int:
        if context.meta.version(CONTROL_GROUP) < RENEWAL_VERSION:
            return 0
        return len(recovery_records(context.meta.view.topology())) + restart.count()

    async def find_oldest_needed() -> int | None:
        """Returns the oldest record that must stay in the audit log's Raft group, if any.

        Nodes of release 1.1 cannot read the archive when they forward records to a SIEM. While such a node may run,
        records that have not been forwarded must stay.
        """
        if context.meta.version(CONTROL_GROUP) >= RENEWAL_VERSION:
            return None
        oldest_needed = await lazy.load("dwd.features.audit.siem.store:find_oldest_unsent_record")
        return cast("int | None", await oldest_needed(context.meta, context.clock))

    return RetentionContext(
        cluster=context.cluster,
        audit=context.get(AuditContext).recorder,
        reader=context.get(AuditContext).reader,
        meta=context.meta,
        objects=ObjectService(replace(context.regions.objects, screen=None)),  # no rule on data may stop the sealing
        clock=context.clock,
        recoveries=count_recoveries,
        needed_from=find_oldest_needed,
    )


def workers(context: FeatureContext) -> tuple[Archiver]:
    return (retention_context(context).archiver,)


def check_retention(context: FeatureContext, proposal: Proposal) -> None:
    """Rejects a settings change that shortens the audit log's retention, including a reset to the default."""
    if RETENTION_YEARS.name not in proposal.edits:
        return
    if Values(proposal.after, CLUSTER)[RETENTION_YEARS] < (
        years := retention_context(context).archive.retention_years()
    ):
        raise SafetyRefused(
            "settings.retention_shortened",
            f"the audit log retention is {years} years and cannot be shortened",
            hint=f"specify {years} or more",
        )
