"""The Compliance gRPC service."""

import base64
from collections.abc import AsyncIterator, Iterable
from contextlib import suppress
from enum import StrEnum
from functools import partial
from typing import Any

import grpc

from dwd.api.admin.filters import parse_bucket_filter
from dwd.api.admin.settings.changes import Plan, apply_plan
from dwd.api.admin.settings.snapshot import Snapshot, read_snapshot
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.choices import parse_choice
from dwd.base.errors import Busy, DwError, NotFound
from dwd.base.formats.compliance import CheckId, Framework, Scope
from dwd.base.settings.frameworks import ENABLED
from dwd.base.settings.proposal import Proposal, Texts
from dwd.base.units import join_first_few
from dwd.features.audit.recording.core.backlog import unavailable_error
from dwd.features.backup.context import dr_context
from dwd.features.compliance.enforcement.core.catalogue import CHECKS, checks_of
from dwd.features.compliance.enforcement.core.grants import Grant, GrantRole, Holder, Purpose
from dwd.features.compliance.enforcement.core.history import NOBODY_LOOKED, CheckStatus, not_assessed_status
from dwd.features.compliance.enforcement.core.switches import SCOPES_MAX, Switches, describe_scope
from dwd.features.compliance.enforcement.core.totp import build_generator
from dwd.features.compliance.enforcement.floors import find_unmet_floors
from dwd.features.compliance.enforcement.guards import get_enabled_frameworks
from dwd.features.compliance.enforcement.verified_records import VerifiedRecords
from dwd.features.compliance.reports.factor_list import list_factor_statuses
from dwd.features.compliance.reports.wiring import second_factors
from dwd.features.compliance.wiring import compliance_context
from dwd.features.context import FeatureContext
from dwd.features.runbooks.api.local_admin import find_token_creator
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.net.rpc.guard import peer_of
from dwd.objects.context import read_current_bucket
from dwd.objects.iam.directory import SIGN_ON_PREFIX
from dwd.objects.iam.logins import read_login
from dwd.pb.admin.v1 import compliance_pb2 as pb
from dwd.pb.admin.v1 import compliance_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class ComplianceServicer(compliance_pb2_grpc.ComplianceServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context, compliance = context, compliance_context(context)
        self._assessor, self._access, self._sessions = compliance.assessor, compliance.access, compliance.sessions

    async def PlanFramework(self, request: pb.FrameworkRequest, context: Context) -> pb.FrameworkPlan:
        return await plan(self._context, _parse_scope(request))

    async def EnableFramework(self, request: pb.FrameworkRequest, context: Context) -> pb.ComplianceStatus:
        scope = _parse_scope(request)
        await enable(self._context, scope, by=str(peer_of(context)), reason=request.reason)
        if not self._sessions.is_enrolled(who := str(peer_of(context))):
            await self._sessions.start(who)  # an old session may still be stored
        return _encode_status((await self._assessor.assess(scope, test=True)).standings)

    async def DisableFramework(self, request: pb.FrameworkRequest, context: Context) -> pb.DisableFrameworkReply:
        scope = _parse_scope(request)
        await disable(self._context, scope, by=str(peer_of(context)), reason=request.reason)
        return pb.DisableFrameworkReply(title=title_of(scope))

    async def GetComplianceStatus(self, request: pb.ComplianceStatusRequest, context: Context) -> pb.ComplianceStatus:
        enabled, now = await self._read_enabled_scopes(), self._context.clock.unix_ms()
        by_scope = {
            scope: tuple(not_assessed_status(check, scope, NOBODY_LOOKED) for check in checks_of(scope.framework))
            for scope in enabled
        }
        by_scope |= {status.scope: status.statuses_at(now) for status in await self._assessor.store.statuses()}
        return _encode_status(check for scope in _filter_scopes(by_scope, request) for check in by_scope[scope])

    async def RunSelfTests(self, request: pb.ComplianceStatusRequest, context: Context) -> pb.ComplianceStatus:
        if not (scopes := _filter_scopes(await self._read_enabled_scopes(), request)):
            hint = "enable one with `dwctl compliance enable`"
            raise NotFound("compliance.not_enabled", "nothing to test: no matching framework is enabled", hint=hint)
        statuses = [await self._assessor.assess(scope, test=True) for scope in scopes]
        return _encode_status(check for status in statuses for check in status.standings)

    async def SignIn(self, request: pb.SignInRequest, context: Context) -> pb.SignInReply:
        sessions, who = self._sessions, str(peer_of(context))
        framework = get_enabled_frameworks(self._context.meta.view).anywhere.get(CheckId.LOGOFF)
        await sessions.sign_in_with_code(who, framework, request.totp)
        return pb.SignInReply(who=who, idle_seconds=sessions.limit_ms // 1_000)

    async def EnrollTotp(self, request: pb.EnrollTotpRequest, context: Context) -> pb.TotpSecret:
        peer, view = peer_of(context), self._context.meta.view
        secret = await second_factors(self._context).begin(str(peer))
        token = view.api_token(peer.name)
        account = token.name if token else peer.name
        if federation := view.federation():  # some apps replace an entry that has the same name
            account += f"@{federation.own.name}"
        uri = build_generator(secret).get_provisioning_uri(account, view.store_name())
        return pb.TotpSecret(secret=base64.b32encode(secret).decode(), uri=uri)

    async def ConfirmTotp(self, request: pb.SignInRequest, context: Context) -> pb.SignInReply:
        factors, who = second_factors(self._context), str(peer_of(context))
        await factors.confirm(who, request.totp)
        await self._sessions.start(who)
        return pb.SignInReply(who=factors.name_person(who), idle_seconds=self._sessions.limit_ms // 1_000)

    async def RemoveTotp(self, request: pb.RemoveTotpRequest, context: Context) -> pb.RemoveTotpReply:
        await second_factors(self._context).remove(request.name)
        await self._context.meta.freshness.refresh_or_expire()
        return pb.RemoveTotpReply(who=request.name)

    async def ListSecondFactors(
        self, request: pb.ListSecondFactorsRequest, context: Context
    ) -> pb.ListSecondFactorsReply:
        statuses = await list_factor_statuses(self._context)
        return pb.ListSecondFactorsReply(
            people=[pb.SecondFactor(who=status.who, name=status.name, factor=status.factor) for status in statuses]
        )

    async def AssignKey(self, request: pb.AssignKeyRequest, context: Context) -> pb.KeyHolder:
        purpose = _parse_enum(Purpose, request.purpose, "purpose") if request.purpose else None
        access = self._access
        keeps, by = not request.HasField("purpose"), self._identify_caller(context)
        return _describe_holder(
            request.id, await access.assign(request.id, request.person, purpose, by=by, keeps_purpose=keeps)
        )

    async def ListKeyHolders(self, request: pb.ListKeyHoldersRequest, context: Context) -> pb.ListKeyHoldersReply:
        holders = self._access.holders
        return pb.ListKeyHoldersReply(keys=[_describe_holder(name, holder) async for name, holder in holders.each()])

    async def AddGrant(self, request: pb.GrantRequest, context: Context) -> pb.AccessGrant:
        spec = _parse_grant(
            request, request.person, _parse_enum(Purpose, request.purpose, "purpose"), self._identify_caller(context)
        )
        return self._describe_grant(await self._access.grant(spec, request.seconds))

    async def ListGrants(self, request: pb.ListGrantsRequest, context: Context) -> pb.ListGrantsReply:
        return await self._list_grants(self._access.grants, parse_bucket_filter(request.bucket))

    async def RevokeGrant(self, request: pb.GrantId, context: Context) -> pb.AccessGrant:
        return self._describe_grant(await self._access.revoke(request.id))

    async def OpenBreakGlass(self, request: pb.GrantRequest, context: Context) -> pb.AccessGrant:
        by = self._identify_caller(context)
        spec = _parse_grant(request, request.person or by.removeprefix(SIGN_ON_PREFIX), Purpose.EMERGENCY, by)
        return self._describe_grant(await self._access.break_glass(spec, request.seconds))

    async def ListBreakGlass(self, request: pb.ListGrantsRequest, context: Context) -> pb.ListGrantsReply:
        return await self._list_grants(self._access.emergencies, parse_bucket_filter(request.bucket))

    async def CloseBreakGlass(self, request: pb.GrantId, context: Context) -> pb.AccessGrant:
        return self._describe_grant(await self._access.close(request.id))

    async def ReviewBreakGlass(self, request: pb.ReviewBreakGlassRequest, context: Context) -> pb.AccessGrant:
        access, by = self._access, self._identify_caller(context)
        return self._describe_grant(
            await access.review(request.id, justified=request.justified, note=request.note, by=by)
        )

    async def _read_enabled_scopes(self) -> tuple[Scope, ...]:
        return Switches((await read_snapshot(self._context)).texts()).scopes

    async def _list_grants(self, records: VerifiedRecords[Grant], bucket: str) -> pb.ListGrantsReply:
        return pb.ListGrantsReply(
            grants=[self._describe_grant(grant) async for _, grant in records.each(bucket and f"{bucket}/")]
        )

    def _identify_caller(self, context: Context) -> str:
        """Returns the name of the person who makes the call.

        A token counts as its holder or creator, so that nobody can use a token to review their own access.
        """
        peer = peer_of(context)
        if holder := self._access.find_person(str(peer), peer.name):
            return holder.person
        return find_token_creator(self._context.meta.view, str(peer)).removeprefix("operator/") or peer.name

    def _describe_grant(self, grant: Grant) -> pb.AccessGrant:
        return pb.AccessGrant(
            id=grant.id,
            bucket=grant.bucket,
            person=grant.person,
            login=read_login(self._context.meta.view, grant.person),
            role=grant.role,
            purpose=grant.purpose,
            prefix=grant.prefix,
            from_unix_ms=grant.from_ms,
            until_unix_ms=grant.until_ms,
            given_by=grant.by,
            reason=grant.reason,
            state=grant.state(self._context.clock.unix_ms()),
            reviewed_by=grant.review.by if grant.review else "",
            review_note=grant.review.note if grant.review else "",
        )


def _parse_enum[Word: StrEnum](words: type[Word], text: str, what: str) -> Word:
    return parse_choice(words, text, what, f"compliance.bad_{what}", unsaid={Purpose.EMERGENCY})


def _parse_scope(request: pb.FrameworkRequest) -> Scope:
    return Scope(framework=_parse_enum(Framework, request.framework, "framework"), bucket=request.bucket)


def _filter_scopes(scopes: Iterable[Scope], request: pb.ComplianceStatusRequest) -> list[Scope]:
    """Filters scopes by framework and bucket. Cluster-wide scopes match every bucket."""
    wanted = {_parse_enum(Framework, request.framework, "framework")} if request.framework else set(Framework)
    bucket = parse_bucket_filter(request.bucket)
    matching = (scope for scope in scopes if scope.framework in wanted and (not bucket or scope.bucket in {"", bucket}))
    return sorted(matching, key=lambda scope: (scope.framework, scope.bucket))


def _parse_grant(request: pb.GrantRequest, person: str, purpose: Purpose, by: str) -> Grant:
    return Grant(
        bucket=request.bucket,
        person=person,
        role=_parse_enum(GrantRole, request.role or GrantRole.READER, "role"),
        purpose=purpose,
        prefix=request.prefix,
        by=by,
        reason=request.reason,
    )


def _describe_holder(credential: str, holder: Holder) -> pb.KeyHolder:
    return pb.KeyHolder(
        id=credential,
        person=holder.person,
        purpose=holder.purpose or "",
        assigned_by=holder.by,
        assigned_unix_ms=holder.since_ms,
    )


def _encode_status(standings: Iterable[CheckStatus]) -> pb.ComplianceStatus:
    return pb.ComplianceStatus(
        checks=[
            pb.CheckStanding(
                framework=status.scope.framework,
                bucket=status.scope.bucket,
                check=status.check,
                state=status.state,
                since_unix_ms=status.since_ms,
                why=status.why,
                hint=status.hint,
                proof=status.proof,
                tested_unix_ms=status.tested_ms,
            )
            for status in standings
        ]
    )


def title_of(scope: Scope) -> str:
    return f"{scope.framework.label} for {describe_scope(scope)}"


async def plan(context: FeatureContext, scope: Scope) -> pb.FrameworkPlan:
    """Previews enabling a framework, without changing anything. Raises NotFound."""
    await _require_bucket(context, scope)
    texts = (await read_snapshot(context)).texts()
    floors = find_unmet_floors(scope, Texts(texts))
    return pb.FrameworkPlan(
        title=title_of(scope),
        enabled=scope in Switches(texts).scopes,
        refuses=[pb.CheckPromise(check=check, promise=CHECKS[check].promise) for check in checks_of(scope.framework)],
        sets=[f"{floor.setting.name} = {floor.setting.kind.show(floor.bound)}" for floor in floors],
        missing=[line async for line in _find_unmet_prerequisites(context, scope)],
    )


async def enable(context: FeatureContext, scope: Scope, *, by: str, reason: str) -> None:
    """Enables a framework. Raises NotFound, Busy, and Unavailable until the audit log exists."""
    await _require_bucket(context, scope)
    if not context.meta.has_trail():
        raise unavailable_error(exists=False)
    await compliance_context(context).watch.save_baseline()
    reason = reason or f"enable {title_of(scope)}"
    done, _ = await apply_plan(context, partial(_plan_enable, scope), by=by, reason=reason)
    if _key(scope) not in done.proposal.edits and context.meta.view.federation():
        # A switch from below version 19 holds in this region alone, until a command names it again.
        again = ChangeSettings(edits=(SettingEdit(key=_key(scope), value="on"),), by=by)
        await context.meta.control(again, deadline=context.deadline())


async def disable(context: FeatureContext, scope: Scope, *, by: str, reason: str) -> None:
    """Disables a framework, but leaves the settings that it tightened. Raises NotFound."""
    await apply_plan(context, partial(_plan_disable, scope), by=by, reason=reason or f"disable {title_of(scope)}")
    with suppress(DwError):  # the next round does it otherwise
        await compliance_context(context).watch.save_baseline()
        await compliance_context(context).assessor.close(scope)


def _plan_enable(scope: Scope, snapshot: Snapshot) -> Plan:
    texts = snapshot.texts()
    if len({*Switches(texts).scopes, scope}) > SCOPES_MAX:
        message = f"frameworks can be enabled for at most {SCOPES_MAX} scopes"
        raise Busy("compliance.scopes", message, hint="omit --bucket to enable the framework for the whole cluster")
    edits = {
        floor.setting.name: floor.setting.kind.store(floor.bound) for floor in find_unmet_floors(scope, Texts(texts))
    }
    proposal = Proposal(CATALOGUE, texts, {**edits, _key(scope): "on"})
    proposal.require_consistent()
    return Plan(version=snapshot.version, proposal=proposal)


def _plan_disable(scope: Scope, snapshot: Snapshot) -> Plan:
    texts = snapshot.texts()
    if scope not in (switches := Switches(texts)).scopes:
        whole = scope.framework in switches.frameworks("")
        hint = (
            "it is enabled for the whole cluster, and buckets cannot opt out"
            if whole
            else "see `dwctl compliance status`"
        )
        raise NotFound("compliance.not_enabled", f"{title_of(scope)} is not enabled", hint=hint)
    return Plan(version=snapshot.version, proposal=Proposal(CATALOGUE, texts, {_key(scope): ""}))


async def _find_unmet_prerequisites(context: FeatureContext, scope: Scope) -> AsyncIterator[str]:
    parts, checks = compliance_context(context), checks_of(scope.framework)
    if context.s3().scheme != "https":
        yield "S3 has no TLS on this node, so all requests are rejected: run `dwctl certificate set`"
    if CheckId.UNIQUE_USER in checks and not parts.access.holders.read_cached():
        keys = "all keys of local users" if parts.access.accepts_directory_people() else "all keys"
        yield f"no key is assigned to a person, so {keys} are rejected: run `dwctl compliance key assign`"
    if CheckId.PURPOSE in checks and not parts.access.grants.read_cached(scope.bucket and f"{scope.bucket}/"):
        yield "no grants exist, so no one can access the objects: run `dwctl compliance grant add`"
    federation = context.meta.view.federation()
    if federation and (others := [region.name for region in federation.other_regions() if not region.witness]):
        needs = "TLS, key assignments and grants" if CheckId.UNIQUE_USER in checks else "TLS"
        yield f"the framework also applies in {join_first_few(others)}, and each region needs its own {needs}"
    for check in checks:
        # The baseline of the settings is taken only by enabling.
        if check is not CheckId.CHANGES and (finding := await parts.assessor.probe(check, scope)):
            yield f"{check} would be {finding.state}: {finding.why}{'; ' if finding.hint else ''}{finding.hint}"


async def _require_bucket(context: FeatureContext, scope: Scope) -> None:
    if scope.bucket:
        await read_current_bucket(dr_context(context).objects, scope.bucket, deadline=context.deadline())


def _key(scope: Scope) -> str:
    return ENABLED[scope.framework].key(bucket=scope.bucket)
