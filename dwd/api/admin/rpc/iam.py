"""The Iam service, which manages named policies, groups, roles and OIDC providers."""

import asyncio
import json
import secrets
from collections.abc import Callable, Sequence
from typing import Any

from dwd.api.admin import iam, iam_details, users
from dwd.api.admin.iam_details import Details
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.rpc.iam_details import describe_details
from dwd.api.admin.rpc.servicer import key_message
from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.base.errors import InvalidArgument, NotFound, Unavailable
from dwd.base.seen import hash_seen, require_seen
from dwd.base.units import KIB
from dwd.meta.core.control.iam import entities
from dwd.meta.core.control.iam.details import INLINE, select_prefixed
from dwd.meta.core.control.iam.entities import DOCUMENT, Entity, build_edit
from dwd.net.http.tls import require_certificates
from dwd.net.rpc.guard import peer_of
from dwd.objects.access.facts import list_absent_keys
from dwd.objects.access.principals import ROLE, user_arn
from dwd.objects.iam import oidc, own_buckets
from dwd.objects.iam.issuer import SECONDS_DEFAULT
from dwd.objects.iam.key_use import read_last_uses
from dwd.objects.iam.policies import BUILT_IN, read_policy_document
from dwd.objects.iam.stored_policies import read_policy_to_store
from dwd.pb.admin.v1 import admin_pb2, iam_pb2_grpc
from dwd.pb.admin.v1 import iam_pb2 as pb
from dwd.runtime.turns import run_in_steps

PROVIDER_CHARACTERS_MAX = 128 * KIB


class IamServicer(Servicer, iam_pb2_grpc.IamServicer):
    async def PutIamPolicy(self, request: pb.PutIamPolicyRequest, context: Context) -> pb.IamPolicy:
        document = await iam.validate_policy(request.document, self._context)
        stored = await iam.find_entity(self._context, Entity.POLICY, request.name)
        if (old := stored.attributes.get(DOCUMENT, "")) != document:
            require_seen(old, request.seen_sha256, f"policy {request.name}")
            await iam.put_entity(self._context, stored, {DOCUMENT: document})
            await self._refresh_view()
        reply = self._describe_policy(request.name)
        reply.sha256 = hash_seen(document)
        policy = await read_policy_to_store(self._context.meta, document.encode(), None)
        reply.absent_keys.extend(list_absent_keys(policy.keys))
        return reply

    async def GetIamPolicy(self, request: pb.IamName, context: Context) -> pb.IamPolicy:
        if request.name == own_buckets.NAME:
            policy = await self._describe_own_buckets()
            policy.document = own_buckets.DOCUMENT
            return policy
        await (
            self._refresh_view()
            if request.name in BUILT_IN
            else iam.read_entity(self._context, Entity.POLICY, request.name)
        )
        policy = self._describe_policy(request.name)
        policy.document = read_policy_document(self._context.meta.view, request.name)
        policy.sha256 = hash_seen(policy.document)
        attributes = self._context.meta.view.iam_attributes(Entity.POLICY, request.name)
        if details := describe_details(attributes, with_documents=True):
            policy.details.CopyFrom(details)
        return policy

    async def ListIamPolicies(self, request: pb.ListIamRequest, context: Context) -> pb.ListIamPoliciesReply:
        own = await self._describe_all(Entity.POLICY, self._describe_policy)
        built_in = [*map(self._describe_policy, BUILT_IN), await self._describe_own_buckets()]
        return pb.ListIamPoliciesReply(policies=[*built_in, *own])

    async def DeleteIamPolicy(self, request: pb.IamName, context: Context) -> pb.DeleteIamReply:
        if request.name in {*BUILT_IN, own_buckets.NAME}:
            raise InvalidArgument("iam.built_in", f"policy {request.name} is built in", hint="detach it instead")
        return await self._delete(Entity.POLICY, request.name)

    async def AttachIamPolicy(self, request: pb.IamAttachment, context: Context) -> pb.IamPolicy:
        return await self._attach_or_detach_policy(request, present=True)

    async def DetachIamPolicy(self, request: pb.IamAttachment, context: Context) -> pb.IamPolicy:
        return await self._attach_or_detach_policy(request, present=False)

    async def CreateIamGroup(self, request: pb.IamGroup, context: Context) -> pb.IamGroup:
        if request.inline_policies:
            raise InvalidArgument("iam.invalid", "a new group has no inline policies", hint="call SetIamDetails next")
        attributes = iam.build_references(Entity.POLICY, request.policies)
        if request.disabled:
            attributes |= iam.encode_group_state(self._context, enabled=False)
        members = await self._build_link_edits(Entity.USER, Entity.GROUP.reference(request.name), request.users)
        replaced = await iam.create_entity(self._context, Entity.GROUP, request.name, attributes, *members)
        await self._refresh_view()
        reply = self._describe_group(request.name)
        reply.lost_own_buckets.extend(replaced)
        return reply

    async def ListIamGroups(self, request: pb.ListIamRequest, context: Context) -> pb.ListIamGroupsReply:
        return pb.ListIamGroupsReply(groups=await self._describe_all(Entity.GROUP, self._describe_group))

    async def SetIamGroup(self, request: pb.SetIamGroupRequest, context: Context) -> pb.IamGroup:
        reference = Entity.GROUP.reference(request.name)
        edits = await self._build_link_edits(Entity.USER, reference, request.add_users, request.remove_users)
        if request.HasField("enabled"):
            state = iam.encode_group_state(self._context, enabled=request.enabled)
            edits.append(build_edit(Entity.GROUP, request.name, state))
        replaced = await iam.commit_iam_edits(self._context, *edits)
        await self._refresh_view()
        reply = self._describe_group(request.name)
        reply.lost_own_buckets.extend(replaced)
        return reply

    async def DeleteIamGroup(self, request: pb.IamName, context: Context) -> pb.DeleteIamReply:
        return await self._delete(Entity.GROUP, request.name)

    async def CreateIamRole(self, request: pb.CreateIamRoleRequest, context: Context) -> pb.IamRole:
        if bool(request.provider) != bool(request.claims):
            message = "a provider and conditions on its claims are required together"
            raise InvalidArgument("iam.bad_role", message, hint="to accept all tokens, use the condition sub=*")
        attributes = {
            **iam.build_references(Entity.POLICY, request.policies),
            **iam.build_references(Entity.PROVIDER, filter(None, [request.provider])),
            **iam.encode_role_limits(request.claims, request.seconds_max or SECONDS_DEFAULT),
        }
        trusted = await self._build_link_edits(Entity.USER, Entity.ROLE.reference(request.name), request.users)
        await iam.create_entity(self._context, Entity.ROLE, request.name, attributes, *trusted)
        await self._refresh_view()
        return self._describe_role(request.name)

    async def GetIamRole(self, request: pb.IamName, context: Context) -> pb.IamRole:
        await iam.read_entity(self._context, Entity.ROLE, request.name)
        return self._describe_role(request.name)

    async def ListIamRoles(self, request: pb.ListIamRequest, context: Context) -> pb.ListIamRolesReply:
        return pb.ListIamRolesReply(roles=await self._describe_all(Entity.ROLE, self._describe_role))

    async def SetIamRole(self, request: pb.SetIamRoleRequest, context: Context) -> pb.IamRole:
        role = await iam.read_entity(self._context, Entity.ROLE, request.name)
        if request.claims and not Entity.PROVIDER.list_referenced(role.attributes):
            message = f"role {request.name} has no provider, so it takes no conditions on claims"
            raise InvalidArgument("iam.bad_role", message, hint="create a role with a provider")
        changes = iam.encode_role_limits(request.claims, request.seconds_max)
        if request.claims and (old := role.attributes.get(entities.CLAIMS, "")) != changes[entities.CLAIMS]:
            require_seen(old, request.seen_sha256, f"the list of claims of role {request.name}")
        if request.HasField("enabled"):
            changes[entities.DISABLED] = "" if request.enabled else entities.YES
        if request.revoke_sessions or request.claims or changes.get(entities.DISABLED):
            changes[entities.GENERATION] = secrets.token_hex(8)
        reference = Entity.ROLE.reference(request.name)
        trusted = await self._build_link_edits(Entity.USER, reference, request.add_users, request.remove_users)
        edit = role.build_edit(changes) if request.claims else build_edit(Entity.ROLE, request.name, changes)
        await iam.commit_iam_edits(self._context, edit, *trusted)
        await self._refresh_view()
        return self._describe_role(request.name)

    async def DeleteIamRole(self, request: pb.IamName, context: Context) -> pb.DeleteIamReply:
        return await self._delete(Entity.ROLE, request.name)

    async def SetIamDetails(self, request: pb.SetIamDetailsRequest, context: Context) -> admin_pb2.IamDetails:
        kinds = {kind.label: kind for kind in iam_details.FIELDS}
        if request.kind not in kinds:
            raise InvalidArgument("iam.invalid", "the kind is unknown", hint=f"use one of {', '.join(kinds)}")
        given: dict[str, Any] = {
            field.name: dict(value) if field.message_type else value for field, value in request.details.ListFields()
        }
        given.pop("sha256", None)
        entity, wanted = await iam.find_entity(self._context, kinds[request.kind], request.name), Details(**given)
        if changes := await iam_details.plan_details(entity.kind, wanted, entity.attributes, self._context):
            what = f"the set of details of {request.kind} {request.name}"
            require_seen(iam_details.format_seen(entity.attributes), request.seen_sha256, what)
        await iam.commit_iam_edits(self._context, entity.build_edit(changes))
        request.details.sha256 = iam_details.hash_details({**entity.attributes, **changes})
        return request.details

    async def PutOidcProvider(self, request: pb.OidcProvider, context: Context) -> pb.OidcProvider:
        attributes = {
            entities.ISSUER: request.issuer,
            entities.AUDIENCES: json.dumps(list(request.audiences)),
            entities.AUTHORITY: request.authority,
            entities.KEYS: request.key_set,
        }
        provider = await iam.find_entity(self._context, Entity.PROVIDER, request.name)
        stored = provider.attributes
        for key, is_kept in ((entities.AUTHORITY, request.keep_authority), (entities.KEYS, request.keep_key_set)):
            if is_kept and not attributes[key] and stored.get(entities.ISSUER) == request.issuer:
                attributes[key] = stored.get(key, "")
        await require_usable_provider(oidc.Provider.from_attributes(attributes))
        if (old := format_seen_provider(stored)) != format_seen_provider(attributes):
            require_seen(old, request.seen_sha256, f"provider {request.name}")
        await iam.put_entity(self._context, provider, attributes)
        if stored and (stored.get(entities.ISSUER) != request.issuer or attributes[entities.KEYS]):  # it signs out
            await SingleSignOn(self._context).disable(request.name, by=str(peer_of(context)))
        await self._refresh_view()
        reply = self._describe_provider(request.name)
        if attributes[entities.AUTHORITY] and not request.authority:
            reply.keep_authority = True
        if attributes[entities.KEYS] and not request.key_set:
            reply.keep_key_set = True
        return reply

    async def ListOidcProviders(self, request: pb.ListIamRequest, context: Context) -> pb.ListOidcProvidersReply:
        return pb.ListOidcProvidersReply(providers=await self._describe_all(Entity.PROVIDER, self._describe_provider))

    async def DeleteOidcProvider(self, request: pb.IamName, context: Context) -> pb.DeleteIamReply:
        reply = await self._delete(Entity.PROVIDER, request.name)
        await SingleSignOn(self._context).disable(request.name, by=str(peer_of(context)))
        return reply

    async def SetSignOn(self, request: pb.SignOn, context: Context) -> pb.OidcProvider:
        sign_on, name, by = SingleSignOn(self._context), request.name, str(peer_of(context))
        if request.client_id or request.rules or request.second_factors:
            secret = request.client_secret
            if request.keep_client and not secret:
                await self._refresh_view()
                if (old := sign_on.providers().get(name)) and old.settings.client_id == request.client_id:
                    secret = sign_on.provider(name).client_secret
            await sign_on.enable(
                name,
                request.client_id,
                list(request.rules),
                list(request.scopes),
                by=by,
                client_secret=secret,
                seen=request.seen_sha256,
                **({"second_factors": request.second_factors} if request.second_factors else {}),
            )
        else:
            _ = await iam.read_entity(self._context, Entity.PROVIDER, name)
            await sign_on.disable(name, by=by)
            await self._refresh_view()
        return self._describe_provider(name)

    async def GetAccessKey(self, request: pb.GetAccessKeyRequest, context: Context) -> admin_pb2.AccessKey:
        row, meta = await users.set_access_key(self._context, request.id, enabled=None), self._context.meta
        await self._refresh_view()
        key = key_message(meta.view, row, await read_last_uses(meta, self._context.clock))
        key.policy = meta.view.iam_attributes(Entity.KEY, row.access_key).get(DOCUMENT, "")
        return key

    async def VerifyAccessKey(self, request: pb.VerifyAccessKeyRequest, context: Context) -> pb.VerifyAccessKeyReply:
        return pb.VerifyAccessKeyReply(
            matches=await users.matches_key_secret(self._context, request.id, request.secret)
        )

    async def _attach_or_detach_policy(self, request: pb.IamAttachment, *, present: bool) -> pb.IamPolicy:
        if request.name == own_buckets.NAME:
            return await self._attach_or_detach_own_buckets(request, present=present)
        named = {Entity.USER: request.users, Entity.GROUP: request.groups, Entity.ROLE: request.roles}
        reference, edits = Entity.POLICY.reference(request.name), []
        for kind, names in named.items():
            edits += await (
                self._build_link_edits(kind, reference, names)
                if present
                else self._build_link_edits(kind, reference, (), names)
            )
        if not edits:
            raise InvalidArgument("iam.nobody", "a user, a group or a role is required", hint="name at least one")
        replaced = await iam.commit_iam_edits(self._context, *edits)
        await self._refresh_view()
        reply = self._describe_policy(request.name)
        reply.lost_own_buckets.extend(replaced)
        return reply

    async def _attach_or_detach_own_buckets(self, request: pb.IamAttachment, *, present: bool) -> pb.IamPolicy:
        if request.groups or request.roles or not request.users:
            raise InvalidArgument("iam.invalid", f"only users can have {own_buckets.NAME}", hint="name only users")
        names = [await users.resolve_name(self._context, name) for name in request.users]
        await self._refresh_view()
        for name in names:
            user = (await users.read_user(self._context, name)).user
            users.require_restrictable_user(admin=user.admin)
            if not (present or own_buckets.is_listed(self._context.meta.view, user)):
                message = f"user {name!r} does not have policy {own_buckets.NAME}"
                raise NotFound("iam.not_linked", message, hint="see `dwctl user list`")
        await iam.commit_iam_edits(
            self._context, *(own_buckets.build_attachment(name, present=present) for name in names)
        )
        await self._refresh_view()
        return await self._describe_own_buckets()

    async def _describe_own_buckets(self) -> pb.IamPolicy:
        await self._refresh_view()
        holders = await run_in_steps(own_buckets.list_holders(self._context.meta.view))
        return pb.IamPolicy(name=own_buckets.NAME, built_in=True, users=holders)

    async def _build_link_edits(
        self, kind: Entity, reference: str, added: Sequence[str], removed: Sequence[str] = ()
    ) -> list[entities.IamEdit]:
        """Returns the edits that add `reference` to the entities in `added`, and remove it from those in `removed`.

        A reference links an entity to a policy, group or role. Raises NotFound if an entity in `removed` does not have
        the reference, so that a typo is not mistaken for a successful revocation.
        """
        if kind is Entity.USER:
            added = [await users.resolve_name(self._context, name) for name in added]
            removed = [await users.resolve_name(self._context, name) for name in removed]
        if removed:
            await self._refresh_view()
        for name in removed:
            if reference not in self._context.meta.view.iam_attributes(kind, name):
                message = f"{kind.label} {name[:128]!r} does not have {reference[:140].replace(':', ' ', 1)}"
                raise NotFound("iam.not_linked", message, hint=f"see `dwctl {kind.label} list`")
        return [
            *iam.build_link_edits(kind, added, reference, present=True),
            *iam.build_link_edits(kind, removed, reference, present=False),
        ]

    async def _delete(self, kind: Entity, name: str) -> pb.DeleteIamReply:
        await iam.delete_entity(self._context, await iam.read_entity(self._context, kind, name))
        return pb.DeleteIamReply()

    async def _describe_all[M](self, kind: Entity, message: Callable[[str], M]) -> list[M]:
        await self._refresh_view()
        messages = []
        for name in self._context.meta.view.iam_names(kind):
            messages.append(message(name))
            await asyncio.sleep(0)
        return messages

    async def _refresh_view(self) -> None:
        await self._context.meta.refresh_view(deadline=self._context.deadline())

    def _list_linked_entities(self, kind: Entity, reference: str) -> list[str]:
        return self._context.meta.view.iam_names(kind, reference)

    def _describe_policy(self, name: str) -> pb.IamPolicy:
        kinds = Entity.USER, Entity.GROUP, Entity.ROLE
        holders = [self._list_linked_entities(kind, Entity.POLICY.reference(name)) for kind in kinds]
        return pb.IamPolicy(name=name, built_in=name in BUILT_IN, users=holders[0], groups=holders[1], roles=holders[2])

    def _describe_group(self, name: str) -> pb.IamGroup:
        group = self._context.meta.view.iam_attributes(Entity.GROUP, name)
        return pb.IamGroup(
            name=name,
            users=self._list_linked_entities(Entity.USER, Entity.GROUP.reference(name)),
            policies=Entity.POLICY.list_referenced(group),
            inline_policies=list(select_prefixed(group, INLINE)),
            disabled=entities.DISABLED in group or None,
            details_sha256=iam_details.hash_details(group),
        )

    def _describe_role(self, name: str) -> pb.IamRole:
        role = self._context.meta.view.iam_attributes(Entity.ROLE, name)
        claims = json.loads(role.get(entities.CLAIMS, "{}"))
        return pb.IamRole(
            name=name,
            arn=user_arn(ROLE + name),
            enabled=entities.DISABLED not in role,
            policies=Entity.POLICY.list_referenced(role),
            users=self._list_linked_entities(Entity.USER, Entity.ROLE.reference(name)),
            provider="".join(Entity.PROVIDER.list_referenced(role)[-1:]),
            claims=[f"{claim}={pattern}" for claim, patterns in claims.items() for pattern in patterns],
            seconds_max=int(role.get(entities.SECONDS_MAX, 0)),
            details=describe_details(role),
            claims_sha256=hash_seen(role[entities.CLAIMS]) if claims else "",
        )

    def _describe_provider(self, name: str) -> pb.OidcProvider:
        attributes = self._context.meta.view.iam_attributes(Entity.PROVIDER, name)
        audiences = json.loads(attributes.get(entities.AUDIENCES, "[]"))
        provider = pb.OidcProvider(name=name, issuer=attributes.get(entities.ISSUER, ""), audiences=audiences)
        provider.sha256 = hash_seen(format_seen_provider(attributes))
        if sign_on := SingleSignOn(self._context).providers().get(name):
            settings = sign_on.settings
            provider.sign_on.CopyFrom(
                pb.SignOn(
                    name=name,
                    client_id=settings.client_id,
                    rules=settings.rules,
                    scopes=settings.scopes,
                    second_factors=settings.second_factors,
                    sha256=hash_seen(settings.format_seen()),
                )
            )
        return provider


def format_seen_provider(attributes: entities.Attributes) -> str:
    """Returns the text whose SHA-256 an edit of a provider states. It is empty if there is no provider."""
    keys = entities.ISSUER, entities.AUDIENCES, entities.AUTHORITY, entities.KEYS
    return json.dumps([attributes.get(key, "") for key in keys]) if attributes else ""


async def require_usable_provider(provider: oidc.Provider) -> None:
    texts = provider.issuer, provider.authority, provider.keys, *provider.audiences
    if not provider.issuer or not provider.audiences or not all(provider.audiences):
        raise InvalidArgument(
            "oidc.incomplete", "an issuer and an audience are required", hint="see iss and aud in a token"
        )
    if sum(map(len, texts)) > PROVIDER_CHARACTERS_MAX:
        raise InvalidArgument(
            "oidc.too_large", "the certificates and keys are too large", hint="pass only those in use"
        )
    require_certificates(provider.authority, "oidc.bad_authority")
    try:
        _ = await oidc.fetch_signing_keys(provider)
    except Unavailable as error:  # a client would repeat the call
        raise InvalidArgument("oidc.unusable", error.message, hint="check the issuer, or pass its CA or keys") from None
