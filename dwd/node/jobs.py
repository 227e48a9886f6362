"""Builds the job kinds of the storage system itself. `built_in` declares them."""

from functools import partial

from dwd.api.admin.reservations import list_reservations
from dwd.blocks.devices.fragments import FragmentRouter
from dwd.blocks.devices.pacing import CEILING_BYTES
from dwd.blocks.healing.profile_job import ProfileKind
from dwd.blocks.healing.recount import Recount
from dwd.blocks.healing.verify_job import VerifyKind
from dwd.blocks.pins.guard import PinGuard
from dwd.blocks.store import ErasureBlockStore
from dwd.cluster.decommission.device_add import DeviceAddKind, DeviceReplaceKind
from dwd.cluster.decommission.device_drain import DeviceDrainKind, DeviceUndrainKind
from dwd.cluster.decommission.device_retire import DeviceRetireKind
from dwd.cluster.decommission.drain import DrainKind, UndrainKind
from dwd.cluster.decommission.remove import RemoveKind
from dwd.cluster.decommission.replace import ReplaceKind
from dwd.cluster.decommission.rpc.certificates import GrpcCertificates
from dwd.cluster.decommission.rpc.devices import GrpcDeviceFleet
from dwd.cluster.decommission.scrub import ScrubKind
from dwd.cluster.failover.context import LocalContext
from dwd.cluster.failover.domain import DomainFailover
from dwd.cluster.failover.leader import LeaderFailover
from dwd.cluster.sharding.merge import MergeKind
from dwd.cluster.sharding.move import MoveKind
from dwd.cluster.sharding.resharding import Steps
from dwd.cluster.sharding.split import SplitKind
from dwd.features.context import FeatureContext
from dwd.meta.jobs.kinds import JobKind
from dwd.node.identity.authority_job import DropAuthorityKind, Nodes, RotateAuthorityKind
from dwd.node.identity.keyring_job import RotateKind
from dwd.objects.bulk_delete.job import build_bulk_delete_kinds
from dwd.objects.context import Context
from dwd.objects.transfer.bucket_pair import BucketOpener
from dwd.objects.transfer.copy_job import CopyKind
from dwd.objects.transfer.import_job import ImportKind
from dwd.objects.transfer.mirror_job import MirrorKind
from dwd.objects.transfer.mirror_records import MirrorRecords
from dwd.objects.transfer.remotes import Remotes
from dwd.objects.transfer.target_guard import TargetGuard
from dwd.regions.failover.kinds import failover_kinds
from dwd.runtime.config.sections import Repair


def job_kinds(context: FeatureContext) -> tuple[JobKind, ...]:
    meta, clock, topology, regions = context.meta, context.clock, context.topology, context.regions
    store, failover, survey = (
        context.get(ErasureBlockStore),
        context.get(LocalContext),
        context.survival.assessor.survey,
    )
    recount = Recount(topology=topology, fragments=context.get(FragmentRouter), clock=clock)
    places = BucketOpener(
        objects=context.objects, remotes=context.get(Remotes), clock=clock, context=context.get(Context)
    )
    target_guard = TargetGuard(
        view=meta.view,
        places=places,
        remotes=context.get(Remotes),
        list_reservations=partial(list_reservations, context),
    )
    mirrors = MirrorRecords(meta, clock)
    pin_guard = PinGuard(context.get(Context).pins.ask_cluster, clock)
    nodes = Nodes(meta, GrpcCertificates(context.channels), clock)
    fleet = GrpcDeviceFleet(context.node, context.channels)
    return (
        VerifyKind(meta=meta, recount=recount, found=store.reports, clock=clock),
        DrainKind(survey),
        UndrainKind(survey),
        ReplaceKind(survey),
        RemoveKind(survey),
        ProfileKind(
            meta=meta,
            store=store,
            topology=topology,
            clock=clock,
            bytes_per_second=min(context.get(Repair).bytes_per_second, CEILING_BYTES),
        ),
        DeviceAddKind(survey, fleet),
        DeviceReplaceKind(survey, fleet),
        DeviceDrainKind(survey),
        DeviceUndrainKind(survey),
        DeviceRetireKind(survey),
        ScrubKind(meta, fleet),
        CopyKind(places, target_guard),
        *build_bulk_delete_kinds(meta, clock, regions.failover.gate.find_pending_senders),
        SplitKind(Steps(meta, clock)),
        MergeKind(Steps(meta, clock, pin_guard.may_remove_block_lists)),
        MoveKind(meta=meta, survey=context.shards.survey, clock=clock),
        ImportKind(places, mirrors, target_guard),
        MirrorKind(places, mirrors, target_guard),
        *failover_kinds(regions.failover),
        regions.leaving,
        LeaderFailover(failover),
        DomainFailover("node", failover),
        DomainFailover("zone", failover),
        RotateAuthorityKind(nodes, context.keyring(), clock, regions.gossip.publish_authorities),
        DropAuthorityKind(nodes),
        RotateKind(node=context.node, meta=meta, ring=context.keyring(), clock=clock),
    )
