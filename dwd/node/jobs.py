"""Lists the job kinds that this node supports, and builds their runner."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial

import structlog

from dwd.admin.context import RegionParts
from dwd.audit.ports import Trail, TrailReader
from dwd.base.clock import Clock
from dwd.blocks.reports import Reports
from dwd.blocks.store import ErasureBlockStore
from dwd.classification.disposal.backups import backups_holding
from dwd.classification.disposal.job import DisposalKind
from dwd.devices.purges import Purging
from dwd.dr.catalogue.opening import lacks_directory
from dwd.dr.parts import DrParts
from dwd.dr.runbooks.run_job import RunbookKind
from dwd.emptying.job import emptying_kinds
from dwd.failover.kinds import failover_kinds
from dwd.failover.local.domain import DomainFailover
from dwd.failover.local.leader import LeaderFailover
from dwd.failover.local.parts import LocalParts
from dwd.fleet.device_drain import DeviceDrainKind, DeviceUndrainKind
from dwd.fleet.device_facts import DeviceFleet
from dwd.fleet.device_retire import DeviceRetireKind
from dwd.fleet.drain import DrainKind, UndrainKind
from dwd.fleet.gather import Survey
from dwd.fleet.remove import RemoveKind
from dwd.fleet.replace import ReplaceKind
from dwd.fleet.scrub import ScrubKind
from dwd.healing.bundle_worker import BundleRewriter
from dwd.healing.profile_job import ProfileKind
from dwd.healing.recount import Recount
from dwd.healing.verify_job import VerifyKind
from dwd.jobs.book import JobBook
from dwd.jobs.kinds import JobKind
from dwd.jobs.runner import JobRunner
from dwd.meta.client import MetaClient
from dwd.node.authority_job import DropAuthorityKind, Nodes, RotateAuthorityKind
from dwd.node.dr.backup import backup_kinds
from dwd.node.dr.drills import drill_kind
from dwd.node.dr.restore import restore_kinds
from dwd.node.dr.upkeep import upkeep_kinds
from dwd.node.essentials import Essentials
from dwd.node.keyring_job import RotateKind
from dwd.node.upgrades import NodeUpgrades, upgrade_kinds
from dwd.placement.topology import Topology
from dwd.runtime.tasks import Tasks
from dwd.sharding.merge import MergeKind
from dwd.sharding.move import MoveKind
from dwd.sharding.resharding import Steps
from dwd.sharding.split import SplitKind
from dwd.sharding.survey import ShardSurvey
from dwd.transfer.copy_job import CopyKind
from dwd.transfer.import_job import ImportKind
from dwd.transfer.mirror_job import MirrorKind
from dwd.transfer.places import Places
from dwd.upgrade.regions.core.values import REGIONS

_log = structlog.get_logger("dwd.node")


@dataclass(frozen=True, slots=True, kw_only=True)
class KindParts:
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
    places: Places
    regions: RegionParts
    dr: DrParts
    shards: ShardSurvey
    failover: LocalParts
    trail: Trail
    trail_reader: TrailReader
    upgrades: NodeUpgrades


def job_kinds(essentials: Essentials, parts: KindParts) -> tuple[JobKind, ...]:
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
        RotateAuthorityKind(parts.nodes, essentials.keyring, parts.clock, parts.regions.herald.unaware),
        DropAuthorityKind(parts.nodes),
        *upgrade_kinds(parts.upgrades, parts.dr),
        RotateKind(node=essentials.identity.node_id, meta=parts.meta, ring=essentials.keyring, clock=parts.clock),
    )


def _disposal_kind(parts: KindParts) -> DisposalKind:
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

    book: JobBook
    runner: JobRunner

    @classmethod
    @asynccontextmanager
    async def open(cls, essentials: Essentials, parts: KindParts) -> AsyncIterator[NodeJobs]:
        kinds = job_kinds(essentials, parts)
        async with Tasks("jobs", _failed) as tasks:
            runner = JobRunner(
                node=essentials.identity.node_id,
                meta=parts.meta,
                kinds=kinds,
                tasks=tasks,
                clock=essentials.clock,
                rng=essentials.rng,
                endless=frozenset({MirrorKind.name, RunbookKind.name, REGIONS}),
            )
            runner.is_unfit = partial(lacks_directory, parts.dr)
            with runner.watched():
                yield cls(book=JobBook(meta=parts.meta, kinds=kinds, clock=essentials.clock), runner=runner)


def _failed(name: str, error: BaseException) -> None:
    """Log a defect: the job's lease lapses, and another node takes it."""
    _log.error("running a job failed", task=name, exc_info=error)
