"""The Admin service, which admits new nodes and manages background workers, buckets, objects, users and keys."""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import replace

from dwd.api.admin import bucket_owner, joins, keys, profiles, users
from dwd.api.admin.admin_only import require_admin_for
from dwd.api.admin.context import OPERATOR, PEER_SECONDS, AdminContext
from dwd.api.admin.join_request import JoiningNode
from dwd.api.admin.rpc import objects, status, workers
from dwd.api.admin.rpc.base import Context
from dwd.api.admin.rpc.iam_details import describe_details
from dwd.api.admin.scopes import is_bucket_in_scope, scope_of
from dwd.base.errors import InvalidArgument, NotFound, PermissionDenied
from dwd.base.ids import NodeId, hex_id, parse_hex_id, stamp_ms
from dwd.base.limits import LIST_PAGE_MAX
from dwd.base.policy import Goal, tier_name
from dwd.base.work import collect
from dwd.meta.core.control.iam.details import DESCRIPTION, IAM_API, KEY_NAME
from dwd.meta.core.control.iam.entities import DOCUMENT, EXPIRES, LDAP_LOGIN, MINIO_USER, Entity
from dwd.meta.core.control.lookup import resolve_node
from dwd.meta.core.control.queries import GetBucket, ListBuckets
from dwd.meta.core.control.rows import AccessKeyRow, BucketRow, Domain, NodeAddresses, Standing
from dwd.meta.core.versions import OLDEST
from dwd.meta.trash.settings import trash_seconds
from dwd.meta.usage import iter_bucket_usage
from dwd.meta.view import BUCKETS_A_TURN, ControlView
from dwd.net.keys.access_keys import AccessKey
from dwd.net.pki.peers import PeerKind
from dwd.net.rpc.calls import call
from dwd.net.rpc.guard import peer_of
from dwd.objects.access.owner_grant import is_owner_granted
from dwd.objects.context import bucket_info
from dwd.objects.iam import own_buckets
from dwd.objects.iam.child_keys import find_parent
from dwd.objects.iam.directory import explain_suspension
from dwd.objects.iam.key_use import read_last_uses
from dwd.objects.iam.logins import is_withheld
from dwd.objects.values import BucketInfo, Caller
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import admin_pb2_grpc
from dwd.runtime.turns import run_in_steps

USERS_A_TURN = 50


class AdminServicer(status.StatusServicer, admin_pb2_grpc.AdminServicer):
    async def CreateJoinToken(self, request: pb.CreateJoinTokenRequest, context: Context) -> pb.CreateJoinTokenReply:
        issued = await joins.create_token(self._context, minutes=request.minutes)
        return pb.CreateJoinTokenReply(
            token=issued.token, token_id=issued.token_id, expires_unix_ms=issued.expires_unix_ms
        )

    async def Join(self, request: pb.JoinRequest, context: Context) -> pb.JoinReply:
        peer = peer_of(context)
        if peer.kind is not PeerKind.JOIN:
            raise PermissionDenied("token.needed", "joining requires the certificate from a join token")
        joining = JoiningNode(
            node=NodeId(parse_hex_id(request.node_id)),
            name=request.name,
            request=request.certificate_request,
            sealing_key=request.sealing_key,
            addresses=NodeAddresses(grpc=request.grpc, s3=request.s3, admin=request.admin),
            domain=Domain(region=request.region, zone=request.zone, rack=request.rack),
            version_newest=max(OLDEST, request.version_newest),
            own_settings=frozenset(request.own_settings),
        )
        admitted = await joins.admit_node(self._context, peer.name, joining)
        return pb.JoinReply(
            cluster_id=self._context.cluster,
            certificate=admitted.certificate,
            authority=admitted.authority,
            sealed_keyring=admitted.sealed_keyring,
            nodes=[status.node_info(row) for row in admitted.topology.nodes],
            settings=admitted.settings,
        )

    async def ListWorkers(self, request: pb.ListWorkersRequest, context: Context) -> pb.ListWorkersReply:
        return await workers.list_workers(self._context, local=request.local)

    async def SetWorker(self, request: pb.SetWorkerRequest, context: Context) -> pb.SetWorkerReply:
        if request.paused or request.HasField("pace"):
            require_admin_for(self._context, peer_of(context), "pause or throttle worker", [request.name])
        return await workers.set_worker(self._context, request)

    async def ListSettings(self, request: pb.ListSettingsRequest, context: Context) -> pb.ListSettingsReply:
        return await list_node_settings(self._context, "" if request.local else request.node)

    async def CreateBucket(self, request: pb.CreateBucketRequest, context: Context) -> pb.Bucket:
        owner = await users.resolve_name(self._context, request.owner) or await users.find_first_admin(self._context)
        caller = Caller(user=owner, access_key="", admin=True)
        bucket = await self._context.objects.create_bucket(
            caller,
            request.name,
            policy=profiles.parse_policy(
                profile=request.profile,
                tier=request.tier,
                criticality=request.criticality,
                allow_fallback=request.allow_fallback,
            ),
            compression=request.compression if request.HasField("compression") else None,
            encryption=keys.parse_encryption(request.encryption, request.named_key),
            deadline=self._context.deadline(),
        )
        reply = _describe_bucket(bucket, self._context)
        if warning := await keys.replicate_named_key(self._context, request.named_key):
            reply.region_warning = warning
        return reply

    async def SetBucketOwner(self, request: pb.SetBucketOwnerRequest, context: Context) -> pb.BucketOwnerChange:
        owner = await users.resolve_name(self._context, request.owner)
        former = await bucket_owner.change_owner(
            self._context, request.bucket, owner, granted=not request.without_grant
        )
        notes = bucket_owner.list_consequences(self._context.meta.view, request.bucket, former, owner)
        return pb.BucketOwnerChange(bucket=request.bucket, owner=owner, former_owner=former, notes=notes)

    async def DeleteBucket(self, request: pb.DeleteBucketRequest, context: Context) -> pb.DeleteBucketReply:
        await self._context.objects.delete_bucket(OPERATOR, request.name, deadline=self._context.deadline())
        return pb.DeleteBucketReply()

    async def ListBuckets(self, request: pb.ListBucketsRequest, context: Context) -> pb.ListBucketsReply:
        deadline = self._context.deadline()
        peer = peer_of(context)
        scope = scope_of(self._context.meta.view, peer.name, peer.key)
        rows, more = await self._list_buckets(request, deadline, scope)
        described = (_describe_bucket(bucket_info(row), self._context) for row in rows)
        visible = {bucket.name: bucket for bucket in await run_in_steps(collect(described, BUCKETS_A_TURN))}
        if not request.without_usage:
            await self._add_usage(visible, deadline)
        next_after = rows[-1].name if more else ""
        return pb.ListBucketsReply(buckets=visible.values(), next_after=next_after)

    async def GetBucket(self, request: pb.GetBucketRequest, context: Context) -> pb.Bucket:
        deadline = self._context.deadline()
        row = (await self._context.meta.read(GetBucket(name=request.name), deadline=deadline)).bucket
        if row is None:
            message = f"bucket {request.name[:63]!r} not found"
            raise NotFound("objects.no_such_bucket", message, hint="see `dwctl bucket list`")
        bucket = _describe_bucket(bucket_info(row), self._context)
        await self._add_usage({bucket.name: bucket}, deadline)
        return bucket

    async def _add_usage(self, buckets: Mapping[str, pb.Bucket], deadline: float) -> None:
        async for used in iter_bucket_usage(self._context.meta, buckets, deadline=deadline, with_parts=True):
            bucket = buckets[used.bucket]
            bucket.objects += used.current
            bucket.noncurrent += used.noncurrent
            bucket.noncurrent_bytes += used.noncurrent_bytes
            bucket.markers += used.markers
            bucket.uploads += used.uploads
            bucket.upload_bytes += used.upload_bytes
            bucket.bytes += used.bytes
            bucket.packed_bytes += used.packed
            bucket.stored_bytes += used.stored

    async def _list_buckets(
        self, request: pb.ListBucketsRequest, deadline: float, scope: Sequence[str]
    ) -> tuple[list[BucketRow], bool]:
        """Returns the requested buckets within the operator's scope, and whether more may follow."""
        meta, limit = self._context.meta, min(request.limit, LIST_PAGE_MAX)
        after, more, rows = request.after, True, list[BucketRow]()
        while more and not 0 < limit <= len(rows):
            query = ListBuckets(owner=request.owner, after=after, limit=limit if limit and not scope else LIST_PAGE_MAX)
            page = await meta.read(query, deadline=deadline)
            rows += (row for row in page.buckets if is_bucket_in_scope(scope, row.name))
            after, more = page.buckets[-1].name if page.buckets else after, page.more
            await asyncio.sleep(0)
        return rows[: limit or None], more or 0 < limit < len(rows)

    async def PutObject(self, request_iterator: AsyncIterator[pb.PutObjectRequest], context: Context) -> pb.Object:
        return await objects.put(self._context, request_iterator)

    async def GetObject(self, request: pb.GetObjectRequest, context: Context) -> AsyncIterator[pb.GetObjectReply]:
        async for reply in objects.get(self._context, request):
            yield reply

    async def StatObject(self, request: pb.StatObjectRequest, context: Context) -> pb.Object:
        info = await self._context.objects.head(
            OPERATOR, request.bucket, request.key, deadline=self._context.deadline()
        )
        return objects.object_message(info)

    async def ListNeighbours(self, request: pb.ListNeighboursRequest, context: Context) -> pb.ListNeighboursReply:
        """Lists the small objects that are packed into the same block."""
        return await objects.list_packed_objects(self._context.meta, request, deadline=self._context.deadline())

    async def DeleteObject(self, request: pb.DeleteObjectRequest, context: Context) -> pb.DeleteObjectReply:
        deletion = await self._context.objects.delete(
            OPERATOR, request.bucket, request.key, deadline=self._context.deadline()
        )
        return pb.DeleteObjectReply(existed=deletion.existed)

    async def ListObjects(self, request: pb.ListObjectsRequest, context: Context) -> pb.ListObjectsReply:
        return await objects.list_objects(self._context, request)

    async def CreateUser(self, request: pb.CreateUserRequest, context: Context) -> pb.User:
        user = await users.create_user(
            self._context, request.name, admin=request.admin, no_new_buckets=request.no_new_buckets
        )
        await self._context.meta.refresh_view(deadline=self._context.deadline())
        return _describe_user(self._context.meta.view, user, {})

    async def SetUser(self, request: pb.SetUserRequest, context: Context) -> pb.User:
        enabled = request.enabled if request.HasField("enabled") else None
        no_new_buckets = request.no_new_buckets if request.HasField("no_new_buckets") else None
        minio_compatible = request.minio_compatible if request.HasField("minio_compatible") else None
        resolve = users.resolve_name if enabled is None else users.resolve_explicit_name
        name = await resolve(self._context, request.name)
        if request.inherit_login:
            await users.inherit_login(self._context, name)
        user = await users.set_user(
            self._context,
            name,
            enabled=enabled,
            no_new_buckets=no_new_buckets,
            minio_compatible=minio_compatible,
            iam_api=request.iam_api if request.HasField("iam_api") else None,
        )
        await self._context.meta.refresh_view(deadline=self._context.deadline())
        return _describe_user(self._context.meta.view, user, await self._read_last_key_uses())

    async def DeleteUser(self, request: pb.DeleteUserRequest, context: Context) -> pb.DeleteUserReply:
        await users.delete_user(self._context, await users.resolve_explicit_name(self._context, request.name))
        return pb.DeleteUserReply()

    async def GetUser(self, request: pb.GetUserRequest, context: Context) -> pb.User:
        name = await users.resolve_name(self._context, request.name)
        user, uses = await users.read_user(self._context, name), await self._read_last_key_uses()
        return _describe_user(self._context.meta.view, user, uses)

    async def ListUsers(self, request: pb.ListUsersRequest, context: Context) -> pb.ListUsersReply:
        limit = min(request.limit, users.PAGE)
        views = await users.list_users(
            self._context,
            await users.resolve_name(self._context, request.name),
            after=request.after,
            limit=limit + 1 if limit else 0,
            find=request.find,
            with_keys=request.with_keys,
        )
        next_after = views[limit - 1].user.name if 0 < limit < len(views) else ""
        views, uses = views[: limit or None], await self._read_last_key_uses()
        messages = (_describe_user(self._context.meta.view, view, uses) for view in views)
        return pb.ListUsersReply(users=await run_in_steps(collect(messages, USERS_A_TURN)), next_after=next_after)

    async def CreateAccessKey(self, request: pb.CreateAccessKeyRequest, context: Context) -> pb.AccessKey:
        if not request.user:
            raise InvalidArgument("user.bad_name", "a user is required to create an access key")
        request.user = await users.resolve_name(self._context, request.user)
        given = AccessKey(id=request.id, secret=request.secret) if request.id or request.secret else None
        key = await users.create_access_key(
            self._context,
            request.user,
            given=given,
            expires_unix_ms=request.expires_unix_ms,
            policy=request.policy,
            disabled=request.disabled,
            replace=request.replace,
        )
        return pb.AccessKey(
            id=key.id,
            user=request.user,
            secret="" if given else key.secret,
            enabled=not request.disabled,
            created_unix_ms=self._context.clock.unix_ms(),
            expires_unix_ms=request.expires_unix_ms,
            has_policy=bool(request.policy),
        )

    async def SetAccessKey(self, request: pb.SetAccessKeyRequest, context: Context) -> pb.AccessKey:
        enabled = request.enabled if request.HasField("enabled") else None
        row = await users.set_access_key(self._context, request.id, enabled=enabled)
        if enabled is not None:
            await self._context.meta.refresh_view(deadline=self._context.deadline())
        return key_message(self._context.meta.view, row, await self._read_last_key_uses())

    async def DeleteAccessKey(self, request: pb.DeleteAccessKeyRequest, context: Context) -> pb.DeleteAccessKeyReply:
        await users.delete_access_key(self._context, request.id, revoke=not request.pruned)
        return pb.DeleteAccessKeyReply()

    async def _read_last_key_uses(self) -> Mapping[str, int]:
        """Returns when each access key was last used, in Unix ms. Also refreshes the local view of the IAM settings."""
        await self._context.meta.refresh_view(deadline=self._context.deadline())
        return await read_last_uses(self._context.meta, self._context.clock)


async def list_node_settings(context: AdminContext, name: str) -> pb.ListSettingsReply:
    """Lists the settings of the named node, or of this one.

    Raises NotFound for an unknown node, or Unavailable if the node does not respond.
    """
    if name:
        node = resolve_node(context.meta.view.topology(), name).node
        if node != context.node:
            stub = admin_pb2_grpc.AdminStub(context.channels.to(node))
            local_request = pb.ListSettingsRequest(local=True)
            return await call(stub.ListSettings, local_request, seconds=PEER_SECONDS, mutation=False)
    rows = (
        pb.Setting(
            section=row.section,
            key=row.key,
            value=row.value,
            is_default=row.is_default,
            is_from_cluster=not row.is_own,
            is_drift=row.is_drift,
            is_pending=row.is_pending,
        )
        for row in context.settings()
    )
    return pb.ListSettingsReply(node=hex_id(context.node), settings=rows)


def _describe_bucket(info: BucketInfo, context: AdminContext) -> pb.Bucket:
    goal = context.topology.goal(info.name)
    return pb.Bucket(
        name=info.name,
        owner=info.owner,
        without_grant=not is_owner_granted(info.owner, context.meta.view.documents(info.name)),
        profile=info.policy.profile,
        created_unix_ms=info.created_unix_ms,
        tier=tier_name(info.policy.tier),
        criticality=info.policy.criticality.name.lower(),
        allow_fallback=info.policy.allow_fallback,
        survival_goal="" if goal is Goal.NONE else goal,
        stored_as=profiles.resolve_scheme(context, replace(info.policy, goal=goal)),
        compression=info.compression,
        encryption=keys.encryption_name(info.encryption),
        named_key=info.encryption.named_key,
        trash_seconds=trash_seconds(context.meta.view.topology(), info.name),
    )


def _describe_user(control: ControlView, view: users.UserView, uses: Mapping[str, int]) -> pb.User:
    attributes = control.iam_attributes(Entity.USER, view.user.name)
    has_own_buckets = own_buckets.is_listed(control, view.user)
    return pb.User(
        name=view.user.name,
        admin=view.user.admin,
        enabled=view.user.standing is Standing.ENABLED,
        created_unix_ms=stamp_ms(view.user.created),
        keys=[key_message(control, row, uses) for row in view.keys],
        policies=[*([own_buckets.NAME] if has_own_buckets else []), *Entity.POLICY.list_referenced(attributes)],
        groups=Entity.GROUP.list_referenced(attributes),
        roles=Entity.ROLE.list_referenced(attributes),
        no_new_buckets=not (view.user.admin or has_own_buckets),
        minio_compatible=MINIO_USER in attributes,
        ldap_login=attributes.get(LDAP_LOGIN, ""),
        ldap_suspended=explain_suspension(control, view.user.name),
        ldap_login_withheld=is_withheld(attributes),
        iam_api=IAM_API in attributes,
        details=describe_details(attributes),
    )


def key_message(control: ControlView, row: AccessKeyRow, uses: Mapping[str, int]) -> pb.AccessKey:
    limits, used = control.iam_attributes(Entity.KEY, row.access_key), uses.get(row.access_key, 0)
    return pb.AccessKey(
        id=row.access_key,
        user=row.user,
        enabled=row.standing is Standing.ENABLED,
        created_unix_ms=stamp_ms(row.created),
        expires_unix_ms=int(limits.get(EXPIRES, 0)),
        has_policy=DOCUMENT in limits,
        name=limits.get(KEY_NAME),
        description=limits.get(DESCRIPTION),
        parent=find_parent(control, row.access_key) if limits else "",
        last_used_unix_ms=used if used >= stamp_ms(row.created) else 0,  # else an earlier key had this id
    )
