"""Builds the job that disposes of classified data."""

from functools import partial

from dwd.blocks.devices.fragments import FragmentRouter
from dwd.blocks.devices.purges import PurgeRouter
from dwd.blocks.healing.bundle_worker import BundleRewriter
from dwd.blocks.healing.recount import Recount
from dwd.blocks.store import ErasureBlockStore
from dwd.features.audit.recording.context import AuditContext
from dwd.features.backup.context import dr_context
from dwd.features.compliance.classification.disposal.backups import describe_backup_copies
from dwd.features.compliance.classification.disposal.job import DisposalKind
from dwd.features.context import FeatureContext
from dwd.meta.jobs.kinds import JobKind


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    audit = context.get(AuditContext)
    disposal = DisposalKind(
        cluster=context.cluster,
        objects=context.regions.objects,
        rewriter=BundleRewriter(meta=context.meta, store=context.get(ErasureBlockStore), clock=context.clock),
        recount=Recount(topology=context.topology, fragments=context.get(FragmentRouter), clock=context.clock),
        purging=context.get(PurgeRouter),
        topology=context.topology,
        signer=audit.reader,
        audit=audit.recorder,
        backups=partial(describe_backup_copies, dr_context(context)),
    )
    return (disposal,)
