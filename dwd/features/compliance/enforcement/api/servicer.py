"""The Compliance service: messages in, messages out."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import Any, TypeVar

import grpc

from dwd.api.admin.filters import bucket_filter
from dwd.api.admin.settings.snapshot import read_snapshot
from dwd.base.choices import parse_choice
from dwd.base.errors import NotFound
from dwd.base.formats.compliance import Framework, Scope
from dwd.features.compliance.enforcement.api import frameworks
from dwd.features.compliance.enforcement.core.catalogue import checks_of
from dwd.features.compliance.enforcement.core.grants import Grant, GrantRole, Holder, Purpose
from dwd.features.compliance.enforcement.core.history import NOBODY_LOOKED, CheckStatus, unassessed
from dwd.features.compliance.enforcement.core.switches import Switches
from dwd.features.compliance.enforcement.verified_records import VerifiedRecords
from dwd.features.compliance.wiring import compliance_context
from dwd.features.context import FeatureContext
from dwd.features.runbooks.api.local_admin import person_behind
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import compliance_pb2 as pb
from dwd.pb.admin.v1 import compliance_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]
Word = TypeVar("Word", bound=StrEnum)


class ComplianceServicer(compliance_pb2_grpc.ComplianceServicer):
    """One a node."""

    def __init__(self, context: FeatureContext) -> None:
        self._context, compliance = context, compliance_context(context)
        self._assessor, self._access, self._sessions = compliance.assessor, compliance.access, compliance.sessions

    async def PlanFramework(self, request: pb.FrameworkRequest, context: Context) -> pb.FrameworkPlan:
        return await frameworks.plan(self._context, _scope(request))

    async def EnableFramework(self, request: pb.FrameworkRequest, context: Context) -> pb.ComplianceStatus:
        scope = _scope(request)
        await frameworks.enable(self._context, scope, by=str(peer_of(context)), reason=request.reason)
        await self._sessions.sign_in(str(peer_of(context)))  # one from an earlier time may be kept
        return _status((await self._assessor.assess(scope, test=True)).standings)

    async def DisableFramework(self, request: pb.FrameworkRequest, context: Context) -> pb.DisableFrameworkReply:
        scope = _scope(request)
        await frameworks.disable(self._context, scope, by=str(peer_of(context)), reason=request.reason)
        return pb.DisableFrameworkReply(title=frameworks.title_of(scope))

    async def GetComplianceStatus(self, request: pb.ComplianceStatusRequest, context: Context) -> pb.ComplianceStatus:
        enabled, now = await self._enabled(), self._context.clock.unix_ms()
        found = {
            one: tuple(unassessed(check, one, NOBODY_LOOKED) for check in checks_of(one.framework)) for one in enabled
        }
        found |= {status.scope: status.current(now) for status in await self._assessor.store.statuses()}
        return _status(one for scope in _chosen(found, request) for one in found[scope])

    async def RunSelfTests(self, request: pb.ComplianceStatusRequest, context: Context) -> pb.ComplianceStatus:
        if not (scopes := _chosen(await self._enabled(), request)):
            hint = "`dwctl compliance enable` enables one"
            raise NotFound("compliance.not_enabled", "no framework that fits is enabled: nothing to test", hint=hint)
        statuses = [await self._assessor.assess(scope, test=True) for scope in scopes]
        return _status(one for status in statuses for one in status.standings)

    async def SignIn(self, request: pb.SignInRequest, context: Context) -> pb.SignInReply:
        sessions, who = self._sessions, str(peer_of(context))
        await sessions.sign_in(who)
        return pb.SignInReply(who=who, idle_seconds=sessions.limit_ms // 1_000)

    async def AssignKey(self, request: pb.AssignKeyRequest, context: Context) -> pb.KeyHolder:
        purpose = _word(Purpose, request.purpose, "purpose") if request.purpose else None
        access = self._access
        return _holder(request.id, await access.assign(request.id, request.person, purpose, by=self._person(context)))

    async def ListKeyHolders(self, request: pb.ListKeyHoldersRequest, context: Context) -> pb.ListKeyHoldersReply:
        holders = self._access.holders
        return pb.ListKeyHoldersReply(keys=[_holder(name, one) async for name, one in holders.each()])

    async def AddGrant(self, request: pb.GrantRequest, context: Context) -> pb.AccessGrant:
        spec = _spec(request, request.person, _word(Purpose, request.purpose, "purpose"), self._person(context))
        return self._grant(await self._access.grant(spec, request.seconds))

    async def ListGrants(self, request: pb.ListGrantsRequest, context: Context) -> pb.ListGrantsReply:
        return await self._listed(self._access.grants, bucket_filter(request.bucket))

    async def RevokeGrant(self, request: pb.GrantId, context: Context) -> pb.AccessGrant:
        return self._grant(await self._access.revoke(request.id))

    async def OpenBreakGlass(self, request: pb.GrantRequest, context: Context) -> pb.AccessGrant:
        by = self._person(context)
        spec = _spec(request, request.person or by, Purpose.EMERGENCY, by)
        return self._grant(await self._access.break_glass(spec, request.seconds))

    async def ListBreakGlass(self, request: pb.ListGrantsRequest, context: Context) -> pb.ListGrantsReply:
        return await self._listed(self._access.emergencies, bucket_filter(request.bucket))

    async def CloseBreakGlass(self, request: pb.GrantId, context: Context) -> pb.AccessGrant:
        return self._grant(await self._access.close(request.id))

    async def ReviewBreakGlass(self, request: pb.ReviewBreakGlassRequest, context: Context) -> pb.AccessGrant:
        access, by = self._access, self._person(context)
        return self._grant(await access.review(request.id, justified=request.justified, note=request.note, by=by))

    async def _enabled(self) -> tuple[Scope, ...]:
        return Switches((await read_snapshot(self._context)).texts()).scopes

    async def _listed(self, records: VerifiedRecords[Grant], bucket: str) -> pb.ListGrantsReply:
        return pb.ListGrantsReply(grants=[self._grant(one) async for _, one in records.each(bucket and f"{bucket}/")])

    def _person(self, context: Context) -> str:
        """A token stands for its holder, or else for its maker. So nobody reviews their own access through one."""
        peer = peer_of(context)
        if holder := self._access.person(str(peer), peer.name):
            return holder.person
        return person_behind(self._context.meta.view, str(peer)).removeprefix("operator/") or peer.name

    def _grant(self, one: Grant) -> pb.AccessGrant:
        return pb.AccessGrant(
            id=one.id,
            bucket=one.bucket,
            person=one.person,
            role=one.role,
            purpose=one.purpose,
            prefix=one.prefix,
            from_unix_ms=one.from_ms,
            until_unix_ms=one.until_ms,
            given_by=one.by,
            reason=one.reason,
            state=one.state(self._context.clock.unix_ms()),
            reviewed_by=one.review.by if one.review else "",
            review_note=one.review.note if one.review else "",
        )


def _word(words: type[Word], text: str, what: str) -> Word:
    return parse_choice(words, text, what, f"compliance.bad_{what}", unsaid={Purpose.EMERGENCY})


def _scope(request: pb.FrameworkRequest) -> Scope:
    return Scope(framework=_word(Framework, request.framework, "framework"), bucket=request.bucket)


def _chosen(scopes: Iterable[Scope], request: pb.ComplianceStatusRequest) -> list[Scope]:
    """What the cluster enables holds for the bucket too."""
    wanted = {_word(Framework, request.framework, "framework")} if request.framework else set(Framework)
    bucket = bucket_filter(request.bucket)
    found = (one for one in scopes if one.framework in wanted and (not bucket or one.bucket in {"", bucket}))
    return sorted(found, key=lambda one: (one.framework, one.bucket))


def _spec(request: pb.GrantRequest, person: str, purpose: Purpose, by: str) -> Grant:
    return Grant(
        bucket=request.bucket,
        person=person,
        role=_word(GrantRole, request.role or GrantRole.READER, "role"),
        purpose=purpose,
        prefix=request.prefix,
        by=by,
        reason=request.reason,
    )


def _holder(credential: str, one: Holder) -> pb.KeyHolder:
    return pb.KeyHolder(
        id=credential, person=one.person, purpose=one.purpose or "", assigned_by=one.by, assigned_unix_ms=one.since_ms
    )


def _status(standings: Iterable[CheckStatus]) -> pb.ComplianceStatus:
    return pb.ComplianceStatus(
        checks=[
            pb.CheckStanding(
                framework=one.scope.framework,
                bucket=one.scope.bucket,
                check=one.check,
                state=one.state,
                since_unix_ms=one.since_ms,
                why=one.why,
                hint=one.hint,
                proof=one.proof,
                tested_unix_ms=one.tested_ms,
            )
            for one in standings
        ]
    )
