"""Builds the archive of the audit log on one node, and the worker that fills it."""

from collections.abc import Callable
from dataclasses import replace

from dwd.api.admin.recoveries import list_recovery_records as recovery_records
from dwd.base.clock import Clock
from dwd.base.errors import SafetyRefused
from dwd.base.ids import ClusterId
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
from dwd.objects.ports import Objects
from dwd.objects.service import ObjectService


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
    ) -> None:
        self.archive = archive = Archive(meta=meta, objects=objects, reader=reader, clock=clock)
        self.audit = audit
        self.history = FullLog(cluster=cluster, reader=reader, archive=archive, clock=clock)
        self.archiver = Archiver(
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
        return len(recovery_records(context.meta.view.topology())) + restart.count()

    return RetentionContext(
        cluster=context.cluster,
        audit=context.get(AuditContext).recorder,
        reader=context.get(AuditContext).reader,
        meta=context.meta,
        objects=ObjectService(replace(context.regions.objects, screen=None)),  # no rule on data may stop the sealing
        clock=context.clock,
        recoveries=count_recoveries,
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
