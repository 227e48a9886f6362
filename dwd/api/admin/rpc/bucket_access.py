"""The BucketAccess service, which shows and explains permissions and sets the access defaults of new buckets."""

from contextlib import suppress
from functools import cached_property

from dwd.api.admin import iam
from dwd.api.admin.access_review import AccessReview, explain_inactive_key, explain_inactive_user
from dwd.api.admin.context import OPERATOR
from dwd.api.admin.rpc.access_review import list_bucket_grants, list_user_grants
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.base.errors import InvalidArgument, NotFound
from dwd.meta.core.control.iam.entities import DISABLED, DOCUMENT, Entity
from dwd.meta.core.control.queries import GetUser
from dwd.net.rpc.guard import peer_of
from dwd.objects.access.acl import Group
from dwd.objects.access.actions import match_actions
from dwd.objects.access.keys import is_known_key
from dwd.objects.access.principals import ROLE
from dwd.objects.access.public import BLOCK_NAMES
from dwd.objects.iam.logins import resolve_user
from dwd.objects.iam.policies import PolicyReader
from dwd.objects.settings import CLASSIC_BUCKETS
from dwd.objects.values import Caller
from dwd.pb.admin.v1 import access_pb2 as pb
from dwd.pb.admin.v1 import access_pb2_grpc


class BucketAccessServicer(Servicer, access_pb2_grpc.BucketAccessServicer):
    async def ExplainAccess(self, request: pb.ExplainAccessRequest, context: Context) -> pb.ExplainAccessReply:
        actions = match_actions(request.action if ":" in request.action else f"s3:{request.action}", on_cluster=True)
        if len(actions) != 1:
            raise InvalidArgument(
                "access.one_action", "exactly one action is required", hint="for example s3:GetObject"
            )
        (action,) = actions
        if action.targets_object and not request.key:
            raise InvalidArgument("access.no_key", f"{action.label} requires an object key", hint="specify BUCKET/KEY")
        conditions = {key.lower(): (value,) for key, value in request.conditions.items()}
        for key in conditions:
            if not is_known_key(key):
                raise InvalidArgument("access.no_such_condition", f"unknown condition key {key[:64]!r}")
        caller, refusal = await self._resolve_caller(request.user, request.access_key)
        if refusal:
            return pb.ExplainAccessReply(allowed=False, reason=refusal)
        decision = await self._context.objects.access.explain(
            caller,
            action,
            request.bucket,
            request.key,
            said=conditions,
            deadline=self._context.deadline(),
        )
        return pb.ExplainAccessReply(
            allowed=decision.allowed,
            reason=decision.reason.value,
            statement=decision.statement,
            absent_keys=decision.absent_keys,
        )

    async def ShowAccess(self, request: pb.ShowAccessRequest, context: Context) -> pb.ShowAccessReply:
        access, bucket, deadline = self._context.objects.access, request.bucket, self._context.deadline()
        digests = await access.hash_settings(bucket, deadline=deadline)
        acl = await access.bucket_acl(OPERATOR, bucket, deadline=deadline)
        reply = pb.ShowAccessReply(bucket=bucket, owner=acl.owner, sha256=digests)
        for grant in acl.acl:
            grantee = grant.grantee.value if isinstance(grant.grantee, Group) else grant.grantee
            reply.granted.add(grantee=grantee, permission=grant.permission.value)
        reply.public = await access.is_open(OPERATOR, bucket, deadline=deadline)
        with suppress(NotFound):
            reply.ownership = (await access.ownership(OPERATOR, bucket, deadline=deadline)).value
        with suppress(NotFound):
            block = await access.public_access_block(OPERATOR, bucket, deadline=deadline)
            reply.blocked.extend(name for name, field in BLOCK_NAMES.items() if getattr(block, field))
        with suppress(NotFound):
            reply.policy = (await access.policy(OPERATOR, bucket, deadline=deadline)).decode()
        return reply

    async def ListBucketGrants(self, request: pb.ListBucketGrantsRequest, context: Context) -> pb.ListBucketGrantsReply:
        return await list_bucket_grants(self._context, self._review, request)

    async def ListUserGrants(self, request: pb.ListUserGrantsRequest, context: Context) -> pb.ListUserGrantsReply:
        return await list_user_grants(self._context, self._review, request)

    async def GetNewBuckets(self, request: pb.GetNewBucketsRequest, context: Context) -> pb.NewBuckets:
        """Returns whether new buckets get S3's former defaults: writers own objects, and public access is unblocked."""
        return pb.NewBuckets(classic=CLASSIC_BUCKETS.effective_value(self._context.meta.view.topology()))

    async def SetNewBuckets(self, request: pb.NewBuckets, context: Context) -> pb.NewBuckets:
        """Sets whether new buckets get S3's former defaults: writers own objects, and public access is unblocked."""
        requested = parse_edit(CLASSIC_BUCKETS, "classic" if request.classic else None)
        await change(self._context, [requested], by=str(peer_of(context)))
        return request

    @cached_property
    def _review(self) -> AccessReview:
        return AccessReview(self._context)

    async def _resolve_caller(self, name: str, key: str) -> tuple[Caller, str]:
        """Returns the caller, and why its authentication would fail (empty if it would succeed). Raises NotFound."""
        meta, policies = self._context.meta, PolicyReader(self._context.meta.view)
        await meta.refresh_view(deadline=self._context.deadline())
        name = name and resolve_user(meta.view, name)
        row = meta.view.access_key(key).key
        if key and (row is None or row.user != name):
            message = f"user {name[:63]!r} has no access key {key[:128]!r}"
            raise NotFound("key.not_found", message, hint="run `dwctl key list` to list keys")
        if not name:
            return Caller(user="", access_key="", admin=False), ""
        if name.startswith(ROLE):
            role = await iam.read_entity(self._context, Entity.ROLE, name.removeprefix(ROLE))
            caller = Caller(
                user=name, access_key="", admin=False, rights=await policies.build_role_rights(name.removeprefix(ROLE))
            )
            return caller, "the role is disabled" if DISABLED in role.attributes else ""
        user = (await meta.read(GetUser(name=name), deadline=self._context.deadline())).user
        if user is None:
            raise NotFound(
                "user.not_found", f"user {name[:63]!r} not found", hint="run `dwctl user list` to list users"
            )
        limits = meta.view.iam_attributes(Entity.KEY, key)
        rights = await policies.build_user_rights(
            meta.view.iam_attributes(Entity.USER, name), key=limits.get(DOCUMENT, "")
        )
        refusal = explain_inactive_user(meta.view, user)
        if row is not None and not refusal:
            refusal = explain_inactive_key(meta.view, row, self._context.clock.unix_ms())
        return Caller(user=name, access_key=key, admin=user.admin, rights=rights), refusal
