"""Lists the job kinds that this node supports, and builds their runner."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial

import structlog

from dwd.api.admin.context import RegionContext
from dwd.base.clock import Clock
from dwd.blocks.devices.purges import Purging
from dwd.blocks.healing.bundle_worker import BundleRewriter
from dwd.blocks.healing.profile_job import ProfileKind
from dwd.blocks.healing.recount import Recount
from dwd.blocks.healing.verify_job import VerifyKind
from dwd.blocks.placement.topology import Topology
from dwd.blocks.reports import Reports
from dwd.blocks.store import ErasureBlockStore
from dwd.cluster.decommission.device_drain import DeviceDrainKind, DeviceUndrainKind
from dwd.cluster.decommission.device_facts import DeviceFleet
from dwd.cluster.decommission.device_retire import DeviceRetireKind
from dwd.cluster.decommission.drain import DrainKind, UndrainKind
from dwd.cluster.decommission.gather import Survey
from dwd.cluster.decommission.remove import RemoveKind
from dwd.cluster.decommission.replace import ReplaceKind
from dwd.cluster.decommission.scrub import ScrubKind
from dwd.cluster.failover.context import LocalContext
from dwd.cluster.failover.domain import DomainFailover
from dwd.cluster.failover.leader import LeaderFailover
from dwd.cluster.sharding.merge import MergeKind
from dwd.cluster.sharding.move import MoveKind
from dwd.cluster.sharding.resharding import Steps
from dwd.cluster.sharding.split import SplitKind
from dwd.cluster.sharding.survey import ShardSurvey
from dwd.features.audit.recording.ports import AuditLog, AuditReader
from dwd.features.backup.catalogue.lookup import lacks_directory
from dwd.features.backup.context import DrContext
from dwd.features.backup.restore.wiring import restore_kinds
from dwd.features.compliance.classification.disposal.backups import backups_holding
from dwd.features.compliance.classification.disposal.job import DisposalKind
from dwd.features.drills.wiring import drill_kind
from dwd.features.runbooks.run_job import RunbookKind
from dwd.features.upgrade.regions.core.values import REGIONS
from dwd.features.upgrade.wiring import NodeUpgrades, upgrade_kinds
from dwd.meta.client import MetaClient
from dwd.meta.jobs.kinds import JobKind
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.jobs.store import JobStore
from dwd.node.authority_job import DropAuthorityKind, Nodes, RotateAuthorityKind
from dwd.node.context import NodeContext
from dwd.node.dr.backup import backup_kinds
from dwd.node.dr.upkeep import upkeep_kinds
from dwd.node.keyring_job import RotateKind
from dwd.objects.bulk_delete.job import emptying_kinds
from dwd.objects.transfer.bucket_pair import BucketOpener
from dwd.objects.transfer.copy_job import CopyKind
from dwd.objects.transfer.import_job import ImportKind
from dwd.objects.transfer.mirror_job import MirrorKind
from dwd.regions.failover.kinds import failover_kinds
from dwd.runtime.tasks import Tasks

_log = structlog.get_logger("dwd.node")


@dataclass(frozen=True, slots=True, kw_only=True)
class JobKindContext:
    """The dependencies from which job kinds are built."""

    meta: MetaClient
    clock: Clock
    recount: Recount
    purging: Purging
    found: Reports
    survey: Survey
    devices: DeviceFleet
    store: ErasureBlockStore
    topology: Topology
    reencode_bytes_per_second: int
    nodes: Nodes
    places: BucketOpener
    regions: RegionContext
    dr: DrContext
    shards: ShardSurvey
    failover: LocalContext
    trail: AuditLog
    trail_reader: AuditReader
    upgrades: NodeUpgrades


def job_kinds(node_context: NodeContext, parts: JobKindContext) -> tuple[JobKind, ...]:
    return (
        VerifyKind(meta=parts.meta, recount=parts.recount, found=parts.found, clock=parts.clock),
        DrainKind(parts.survey),
        UndrainKind(parts.survey),
        ReplaceKind(parts.survey),
        RemoveKind(parts.survey),
        ProfileKind(
            meta=parts.meta,
            store=parts.store,
            topology=parts.topology,
            clock=parts.clock,
            bytes_per_second=parts.reencode_bytes_per_second,
        ),
        DeviceDrainKind(parts.survey),
        DeviceUndrainKind(parts.survey),
        DeviceRetireKind(parts.survey),
        drill_kind(parts.dr, parts.survey.fleet, parts.regions.failover),
        ScrubKind(parts.meta, parts.devices),
        *backup_kinds(parts.dr),
        *restore_kinds(parts.dr),
        RunbookKind(parts.dr, parts.regions.webhooks),
        *upkeep_kinds(parts.dr),
        CopyKind(parts.places),
        *emptying_kinds(parts.meta, parts.clock, parts.regions.failover.gate.pending_senders),
        _disposal_kind(parts),
        SplitKind(Steps(parts.meta, parts.clock)),
        MergeKind(Steps(parts.meta, parts.clock)),
        MoveKind(meta=parts.meta, survey=parts.shards, clock=parts.clock),
        ImportKind(parts.places),
        MirrorKind(parts.places),
        *failover_kinds(parts.regions.failover),
        parts.regions.leaving,
        LeaderFailover(parts.failover),
        DomainFailover("node", parts.failover),
        DomainFailover("zone", parts.failover),
        RotateAuthorityKind(parts.nodes, node_context.keyring, parts.clock, parts.regions.gossip.unaware),
        DropAuthorityKind(parts.nodes),
        *upgrade_kinds(parts.upgrades, parts.dr),
        RotateKind(node=node_context.identity.node_id, meta=parts.meta, ring=node_context.keyring, clock=parts.clock),
    )


def _disposal_kind(parts: JobKindContext) -> DisposalKind:
    return DisposalKind(
        cluster=parts.dr.cluster,
        objects=parts.dr.objects,
        rewriter=BundleRewriter(meta=parts.meta, store=parts.store, clock=parts.clock),
        recount=parts.recount,
        purging=parts.purging,
        topology=parts.topology,
        signer=parts.trail_reader,
        trail=parts.trail,
        backups=partial(backups_holding, parts.dr),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeJobs:
    """`runner` is a worker, to be set to work with the others; what it runs is given back at the end."""

    book: JobStore
    runner: JobRunner

    @classmethod
    @asynccontextmanager
    async def open(cls, node_context: NodeContext, parts: JobKindContext) -> AsyncIterator[NodeJobs]:
        kinds = job_kinds(node_context, parts)
        async with Tasks("jobs", _failed) as tasks:
            runner = JobRunner(
                node=node_context.identity.node_id,
                meta=parts.meta,
                kinds=kinds,
                tasks=tasks,
                clock=node_context.clock,
                rng=node_context.rng,
                endless=frozenset({MirrorKind.name, RunbookKind.name, REGIONS}),
            )
            runner.is_unfit = partial(lacks_directory, parts.dr)
            with runner.watched():
                yield cls(book=JobStore(meta=parts.meta, kinds=kinds, clock=node_context.clock), runner=runner)


def _failed(name: str, error: BaseException) -> None:
    """Log a defect: the job's lease lapses, and another node takes it."""
    _log.error("running a job failed", task=name, exc_info=error)
