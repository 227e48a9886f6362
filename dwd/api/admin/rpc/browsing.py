"""The Browsing service: versions of objects, and links to them."""

from __future__ import annotations

from dwd.api.admin.context import OPERATOR, TRANSFER_SECONDS
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.shared_links import id_of, revoke, share
from dwd.base.errors import InvalidArgument
from dwd.base.limits import LIST_PAGE_MAX
from dwd.net.rpc.guard import peer_of
from dwd.objects.encryption import NOT_ENCRYPTED
from dwd.objects.values import NO_CONDITION, CopySource, ObjectInfo, Precondition, VersionRequest
from dwd.pb.admin.v1 import browsing_pb2 as pb
from dwd.pb.admin.v1 import browsing_pb2_grpc


class BrowsingServicer(Servicer, browsing_pb2_grpc.BrowsingServicer):
    async def ListObjectVersions(
        self, request: pb.ListObjectVersionsRequest, context: Context
    ) -> pb.ListObjectVersionsReply:
        objects, deadline = self._context.objects, self._context.deadline()
        wanted = VersionRequest(
            bucket=request.bucket,
            prefix=request.prefix,
            delimiter="" if request.exact else request.delimiter,
            after_key=request.after_key,
            after_version=request.after_version,
            limit=min(request.limit or LIST_PAGE_MAX, LIST_PAGE_MAX),
        )
        page = await objects.list_versions(OPERATOR, wanted, deadline=deadline)
        bucket = await objects.bucket(OPERATOR, request.bucket, deadline=deadline)
        reply = pb.ListObjectVersionsReply(prefixes=page.prefixes, versioning=bucket.versioning.name.lower())
        for one in page.versions:
            if not request.exact or one.object.key == request.prefix:
                reply.versions.append(_version(one.object, latest=one.latest, marker=one.marker))
        # A key comes before all others that begin with it, so its versions end where another key begins.
        if not request.exact or page.next_key == request.prefix:
            reply.next_key, reply.next_version = page.next_key, page.next_version
        return reply

    async def RestoreObjectVersion(self, request: pb.RestoreObjectVersionRequest, context: Context) -> pb.ObjectVersion:
        objects, bucket, key = self._context.objects, request.bucket, request.key
        if not request.version:
            hint = "`dwctl object versions` lists them"
            raise InvalidArgument("objects.invalid_version", "say which version to restore", hint=hint)
        earlier = await objects.head(OPERATOR, bucket, key, version=request.version, deadline=self._context.deadline())
        made = await objects.copy(
            OPERATOR,
            CopySource(bucket=bucket, key=key, version=request.version),
            bucket,
            key,
            precondition=_precondition(request),
            # What was encrypted stays so, also in a bucket that does not encrypt by itself.
            encryption=None if earlier.encryption == NOT_ENCRYPTED else earlier.encryption,
            deadline=self._context.deadline(TRANSFER_SECONDS),
        )
        return _version(made, latest=True, marker=False)

    async def ShareObject(self, request: pb.ShareObjectRequest, context: Context) -> pb.SharedObject:
        link = await share(
            self._context,
            request.bucket,
            request.key,
            version=request.version,
            seconds=request.seconds,
            endpoint=request.endpoint,
            by=str(peer_of(context)),
        )
        return pb.SharedObject(
            url=link.url, expires_unix_ms=link.expires_unix_ms, access_key=link.access_key, link_id=id_of(link.url)
        )

    async def UnshareObject(self, request: pb.UnshareObjectRequest, context: Context) -> pb.UnshareObjectReply:
        await revoke(self._context, request.link_id, by=str(peer_of(context)))
        federation = self._context.meta.view.federation()
        others = federation.others() if federation else ()
        return pb.UnshareObjectReply(other_regions=[one.name for one in others if not one.witness])


def _precondition(request: pb.RestoreObjectVersionRequest) -> Precondition:
    if not request.HasField("seen_etag"):
        return NO_CONDITION
    return Precondition(if_match=(request.seen_etag,)) if request.seen_etag else Precondition(if_none_match=("*",))


def _version(info: ObjectInfo, *, latest: bool, marker: bool) -> pb.ObjectVersion:
    return pb.ObjectVersion(
        key=info.key,
        version=info.version,
        latest=latest,
        marker=marker,
        size=info.size,
        etag=info.etag,
        modified_unix_ms=info.modified_unix_ms,
    )
