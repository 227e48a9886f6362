"""The Remotes service, which manages remotes: the external S3 servers that the cluster connects to.

It converts gRPC messages, and delegates the work to `dwd.api.admin.remotes`.
"""

from dwd.api.admin import remotes
from dwd.api.admin.job_access import require_job_permission
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.scopes import require_job_in_scope
from dwd.base.errors import InvalidArgument
from dwd.base.ids import job_name, parse_job_name, stamp_ms
from dwd.base.transfer_locations import get_local_location
from dwd.meta.core.control.rows import RemoteRow
from dwd.net.rpc.guard import peer_of
from dwd.objects.s3client.core.features import Features
from dwd.objects.transfer.copy_job import CopyKind
from dwd.objects.transfer.differences import Compares, list_differences
from dwd.objects.transfer.mirror_spec import MirrorSpec
from dwd.objects.transfer.mirrors import Health, Mirror, format_start_command, list_mirrors, list_restored_mirrors
from dwd.objects.transfer.remote_features import read_common_features
from dwd.pb.admin.v1 import remotes_pb2 as pb
from dwd.pb.admin.v1 import remotes_pb2_grpc


class RemotesServicer(Servicer, remotes_pb2_grpc.RemotesServicer):
    async def SetRemote(self, request: pb.SetRemoteRequest, context: Context) -> pb.RemoteInfo:
        spec = decode_remote_spec(request)
        return remote_info(await remotes.set_remote(self._context, spec, by=str(peer_of(context))))

    async def ListRemotes(self, request: pb.ListRemotesRequest, context: Context) -> pb.ListRemotesReply:
        rows = await remotes.list_remotes(self._context)
        topology = self._context.meta.view.topology()
        return pb.ListRemotesReply(remotes=[remote_info(row, read_common_features(topology, row)) for row in rows])

    async def ListRemoteBuckets(
        self, request: pb.ListRemoteBucketsRequest, context: Context
    ) -> pb.ListRemoteBucketsReply:
        return pb.ListRemoteBucketsReply(buckets=await self._context.remotes.list_bucket_names(request.name))

    async def GetRemoteBucketPolicy(
        self, request: pb.GetRemoteBucketPolicyRequest, context: Context
    ) -> pb.RemoteBucketPolicy:
        return pb.RemoteBucketPolicy(document=await remotes.fetch_policy(self._context, request.name, request.bucket))

    async def ListMirrors(self, request: pb.ListMirrorsRequest, context: Context) -> pb.ListMirrorsReply:
        now, view = self._context.clock.unix_ms(), self._context.meta.view
        active = (mirror_info(mirror, now) for mirror in list_mirrors(view))
        return pb.ListMirrorsReply(mirrors=[*active, *map(_describe_restored, list_restored_mirrors(view))])

    async def ListTransferDifferences(
        self, request: pb.ListTransferDifferencesRequest, context: Context
    ) -> pb.ListTransferDifferencesReply:
        row = await self._context.jobs.get(parse_job_name(request.job), deadline=self._context.deadline())
        require_job_in_scope(self._context.meta.view, peer_of(context), row)
        require_job_permission(self._context.role_of(peer_of(context)), row.kind)
        if not isinstance(kind := await self._context.jobs.load_kind(row.kind), Compares):
            message = f"job {job_name(row.job)} is a {row.kind}, not an import, copy or mirror"
            raise InvalidArgument("transfer.arguments", message, hint="see `dwctl job list --all`")
        arguments = {argument.name: argument.value for argument in row.arguments}
        bucket, prefix = get_local_location(arguments)
        if (request.bucket, request.prefix) != (bucket, prefix):  # access checks and the audit log read these
            raise InvalidArgument("transfer.arguments", f"give the job's bucket {bucket} and its prefix {prefix!r}")
        differences, token = await list_differences(await kind.compare(arguments, row.job), request.after)
        root = prefix if row.kind == CopyKind.name else ""
        entries = (
            pb.TransferDifference(bucket=bucket, key=root + d.key, version=d.version, state=d.kind, reason=d.reason)
            for d in differences
        )
        return pb.ListTransferDifferencesReply(differences=entries, next_after=token)

    async def RemoveRemote(self, request: pb.RemoveRemoteRequest, context: Context) -> pb.RemoveRemoteReply:
        await remotes.remove_remote(self._context, request.name, by=str(peer_of(context)))
        return pb.RemoveRemoteReply()


def remote_info(row: RemoteRow, features: Features | None = None) -> pb.RemoteInfo:
    return pb.RemoteInfo(
        name=row.name,
        endpoint=row.endpoint,
        region=row.region,
        virtual_host=row.virtual_host,
        own_authority=bool(row.authority),
        source=remotes.source_name(row.source),
        profile=row.profile,
        access_key=row.access_key,
        changed_unix_ms=stamp_ms(row.changed),
        changed_by=row.changed_by,
        probed=features is not None,
        supports=sorted(feature.value for feature in features or ()),
    )


def _describe_restored(spec: MirrorSpec) -> pb.MirrorInfo:
    local, remote = spec.between.here, spec.between.url
    return pb.MirrorInfo(
        state="paused",
        source=local if spec.outward else remote,
        target=remote if spec.outward else local,
        every_seconds=spec.every_seconds,
        waits_for=f"its start after a restore: `{format_start_command(spec)}`",
        health=Health.UNKNOWN,
    )


def mirror_info(mirror: Mirror, now_ms: int) -> pb.MirrorInfo:
    spec, following, tally = mirror.spec, mirror.following, mirror.following.tally
    local, remote = spec.between.here, spec.between.url
    return pb.MirrorInfo(
        job=job_name(mirror.job.job),
        state=mirror.job.state.name.lower(),
        source=local if spec.outward else remote,
        target=remote if spec.outward else local,
        every_seconds=spec.every_seconds,
        lag_seconds=following.lag_seconds(now_ms),
        next_unix_ms=following.next_ms,
        objects=tally.objects,
        bytes=tally.bytes,
        copied=tally.copied,
        copied_bytes=tally.copied_bytes,
        deleted=tally.deleted,
        troubles=mirror.troubles,
        waits_for=mirror.describe_pause() or mirror.job.blocker,
        health=mirror.health,
        checked_unix_ms=mirror.checked_ms,
        foreign_writes=mirror.findings.foreign,
    )


def decode_remote_spec(request: pb.SetRemoteRequest) -> remotes.RemoteSpec:
    """Raises InvalidArgument for an unknown source of credentials."""
    return remotes.RemoteSpec(
        name=request.name,
        endpoint=request.endpoint,
        region=request.region,
        virtual_host=request.virtual_host if request.HasField("virtual_host") else None,
        authority=request.authority if request.HasField("authority") else None,
        source=remotes.parse_source(request.source),
        profile=request.profile,
        access_key=request.access_key,
        secret_key=request.secret_key,
        session_token=request.session_token,
    )
