"""The Regions service, which manages the regions of a federation: a set of clusters that replicate to each other.

It converts gRPC messages, and delegates to `dwd.api.admin.regions` and to the node's multi-region components.
"""

from functools import partial

from dwd.api.admin import regions
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.settings.inheritance import inherit_settings
from dwd.base.crdt.clock import region_of
from dwd.base.errors import Conflict, DwError
from dwd.base.ids import job_name
from dwd.base.regions import Region
from dwd.meta.core.control.replication.commands import SumAccounts
from dwd.net.pki.trust import authority_names
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import regions_pb2 as pb
from dwd.pb.admin.v1 import regions_pb2_grpc
from dwd.regions.accounts import clashes
from dwd.regions.failover.seed_job import SeedKind
from dwd.regions.membership.config_paxos import STEP_SECONDS
from dwd.runtime.concurrency import map_concurrent


class RegionsServicer(Servicer, regions_pb2_grpc.RegionsServicer):
    async def InitRegion(self, request: pb.InitRegionRequest, context: Context) -> pb.RegionInfo:
        deadline = self._context.deadline()
        endpoints = await regions.resolve_own_endpoints(
            self._context, tuple(request.endpoints), untried=request.untried
        )
        federation = await self._context.regions.enrolment.create_federation(
            request.name, endpoints, request.priority, deadline=deadline
        )
        return self._describe_region(federation.own)

    async def InviteRegion(self, request: pb.InviteRegionRequest, context: Context) -> pb.InviteRegionReply:
        token, expires = await regions.invite(
            self._context, request.name, witness=request.witness, priority=request.priority, minutes=request.minutes
        )
        return pb.InviteRegionReply(token=token, expires_unix_ms=expires)

    async def JoinRegion(self, request: pb.JoinRegionRequest, context: Context) -> pb.RegionInfo:
        deadline = self._context.deadline()
        endpoints = await regions.resolve_own_endpoints(
            self._context, tuple(request.endpoints), untried=request.untried
        )
        inherit = partial(inherit_settings, self._context, by=str(peer_of(context)))
        federation = await self._context.regions.enrolment.join(
            request.token, endpoints, merged=tuple(request.merge), take_settings=inherit, deadline=deadline
        )
        info = self._describe_region(federation.own)
        if info.seeding:
            job, _ = await self._context.jobs.start(
                SeedKind.name,
                {},
                agreed="",
                force=False,
                asked_by=str(peer_of(context)),
                deadline=self._context.deadline(),
            )
            info.job = job_name(job)
        return info

    async def SecedeRegion(self, request: pb.SecedeRegionRequest, context: Context) -> pb.RegionInfo:
        """Makes this region a federation of its own after its removal, so that it can serve clients again."""
        return self._describe_region((await self._context.regions.paxos.secede(deadline=self._context.deadline())).own)

    async def BelieveRoster(self, request: pb.BelieveRosterRequest, context: Context) -> pb.ListRegionsReply:
        """Accepts a change to the federation's membership that only a witness region reports."""
        paxos, deadline = self._context.regions.paxos, self._context.deadline()
        config = await paxos.change(lambda same: same, believed=request.fingerprint, deadline=deadline)
        return pb.ListRegionsReply(regions=map(self._describe_region, config.regions), revision=config.revision)

    async def ListRegions(self, request: pb.ListRegionsRequest, context: Context) -> pb.ListRegionsReply:
        before = self._context.meta.view.federation()
        if before is None:
            return pb.ListRegionsReply()
        answers = await self._context.regions.gossip.gossip_with_all(before)
        config = (self._context.meta.view.federation() or before).charter
        infos = [
            self._describe_region(region, answers.get(region.name) if region in config.members() else None)
            for region in config.regions
        ]
        return pb.ListRegionsReply(regions=infos, revision=config.revision)

    async def SetRegion(self, request: pb.SetRegionRequest, context: Context) -> pb.RegionInfo:
        spec = regions.RegionSpec(
            endpoints=tuple(request.endpoints),
            s3_url=request.s3_url if request.HasField("s3_url") else None,
            labels=tuple(request.labels),
            priority=request.priority if request.HasField("priority") else None,
            paused=request.paused if request.HasField("paused") else None,
        )
        return self._describe_region(await regions.set_region(self._context, request.name, spec))

    async def ShowAccounts(self, request: pb.ShowAccountsRequest, context: Context) -> pb.ShowAccountsReply:
        """Compares this region's users, keys and buckets with those of the other regions."""
        deadline = self._context.deadline()
        federation = await self._context.regions.paxos.read_federation(deadline=deadline)
        names = {region.number: region.name for region in federation.charter.regions}
        return pb.ShowAccountsReply(
            regions=await map_concurrent(() if federation.own.witness else federation.peers(), self._compare_accounts),
            buckets=[
                pb.UnsettledBucket(
                    bucket=bucket.name,
                    made_in=names.get(region_of(bucket.identity), ""),
                    reason=regions.explain_pending_bucket(self._context, bucket),
                )
                for bucket in (await self._context.meta.read(SumAccounts(), deadline=deadline)).unsettled
            ],
        )

    async def MergeBucket(self, request: pb.MergeBucketRequest, context: Context) -> pb.MergeBucketReply:
        """Merges buckets that other regions created under the same name into this region's bucket."""
        meta, deadline = self._context.meta, self._context.deadline()
        federation = await self._context.regions.paxos.read_federation(deadline=deadline)
        unsettled = (await meta.read(SumAccounts(), deadline=deadline)).unsettled
        row = meta.view.bucket(request.bucket)
        conflicting = [
            account for account in unsettled if account.name == request.bucket and clashes.is_clash(meta.view, account)
        ]
        if row is None or not conflicting:
            raise Conflict(
                "geo.no_clash",
                f"bucket name {request.bucket[:64]!r} does not conflict with a bucket in another region",
                hint="run `dwctl region accounts` to list conflicting names",
            )
        commands = [clashes.plan_requested_merge(meta.view, federation, account) for account in conflicting]
        merged = [
            pb.MergedBucket(
                made_in=federation.charter.region_by_number(region_of(account.identity)).name,
                owner=clashes.owner_of(account),
                differences=clashes.list_differing_settings(meta.view, account),
            )
            for account in conflicting
        ]
        for command in () if request.dry_run else commands:
            await meta.control(command, deadline=deadline)
        return pb.MergeBucketReply(bucket=row.name, owner=row.owner, merged=merged)

    async def _compare_accounts(self, region: Region) -> pb.AccountsOfRegion:
        try:
            equal = await self._context.regions.accounts.has_same_accounts(
                region, deadline=self._context.deadline(STEP_SECONDS)
            )
        except DwError as error:
            return pb.AccountsOfRegion(region=region.name, trouble=error.message)
        return pb.AccountsOfRegion(region=region.name, equal=equal)

    def _describe_region(self, region: Region, answer: float | DwError | None = None) -> pb.RegionInfo:
        federation = self._context.meta.view.federation()
        return pb.RegionInfo(
            name=region.name,
            number=region.number,
            cluster=region.cluster,
            epoch=region.epoch,
            state=region.state.name.lower(),
            witness=region.witness,
            priority=region.priority,
            endpoints=region.endpoints,
            s3_url=region.s3_url,
            labels=region.labels,
            authorities=authority_names(region.authorities.encode()),
            seeding=region.seeding,
            clients_go_to=federation.charter.region_by_number(region.successor).name
            if federation and region.successor
            else "",
            own=region.cluster == self._context.cluster,
            round_trip_seconds=None if isinstance(answer, DwError) else answer,
            trouble=answer.message if isinstance(answer, DwError) else "",
        )
