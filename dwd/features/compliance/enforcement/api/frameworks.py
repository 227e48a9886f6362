"""Plans, enables and disables frameworks."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial

from dwd.api.admin.settings.changes import Plan, apply_plan
from dwd.api.admin.settings.snapshot import Snapshot, read_snapshot
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import Busy, Conflict, DwError, NotFound
from dwd.base.formats.compliance import CheckId, Scope
from dwd.base.settings.frameworks import ENABLED
from dwd.base.settings.proposal import Proposal, Texts
from dwd.base.units import first_few
from dwd.features.backup.context import dr_context
from dwd.features.compliance.enforcement.core.catalogue import CHECKS, checks_of
from dwd.features.compliance.enforcement.core.switches import SCOPES_MAX, Switches, place_of
from dwd.features.compliance.enforcement.floors import unmet
from dwd.features.compliance.wiring import compliance_context
from dwd.features.context import FeatureContext
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.objects.context import fresh_bucket
from dwd.pb.admin.v1 import compliance_pb2 as pb


def title_of(scope: Scope) -> str:
    return f"{scope.framework.label} for {place_of(scope)}"


async def plan(context: FeatureContext, scope: Scope) -> pb.FrameworkPlan:
    """Changes nothing. Raises NotFound."""
    await _require_bucket(context, scope)
    texts = (await read_snapshot(context)).texts()
    floors = unmet(scope, Texts(texts))
    return pb.FrameworkPlan(
        title=title_of(scope),
        enabled=scope in Switches(texts).scopes,
        refuses=[pb.CheckPromise(check=one, promise=CHECKS[one].promise) for one in checks_of(scope.framework)],
        sets=[f"{one.setting.name} = {one.setting.kind.show(one.bound)}" for one in floors],
        missing=[line async for line in _missing(context, scope)],
    )


async def enable(context: FeatureContext, scope: Scope, *, by: str, reason: str) -> None:
    """Raises NotFound, Busy, and Conflict while some node would not enforce it."""
    await _require_bucket(context, scope)
    if not context.meta.has_trail():
        message, hint = "some node runs a daemon that enforces no framework", "`dwctl node list` shows the versions"
        raise Conflict("meta.version_needed", message, hint=hint)
    await compliance_context(context).watch.seal()
    reason = reason or f"enable {title_of(scope)}"
    done, _ = await apply_plan(context, partial(_switching_on, scope), by=by, reason=reason)
    if _key(scope) not in done.proposal.edits and context.meta.view.federation():
        # A switch from below version 19 holds in this region alone, until a command names it again.
        again = ChangeSettings(edits=(SettingEdit(key=_key(scope), value="on"),), by=by)
        await context.meta.control(again, deadline=context.deadline())


async def disable(context: FeatureContext, scope: Scope, *, by: str, reason: str) -> None:
    """The settings that were raised with it stay as they are. Raises NotFound."""
    await apply_plan(context, partial(_switching_off, scope), by=by, reason=reason or f"disable {title_of(scope)}")
    with suppress(DwError):  # the next round does it otherwise
        await compliance_context(context).watch.seal()
        await compliance_context(context).assessor.close(scope)


def _switching_on(scope: Scope, snapshot: Snapshot) -> Plan:
    texts = snapshot.texts()
    if len({*Switches(texts).scopes, scope}) > SCOPES_MAX:
        message = f"frameworks are enabled in {SCOPES_MAX} places"
        raise Busy("compliance.scopes", message, hint="enable it for the cluster: leave --bucket out")
    edits = {one.setting.name: one.setting.kind.store(one.bound) for one in unmet(scope, Texts(texts))}
    proposal = Proposal(CATALOGUE, texts, {**edits, _key(scope): "on"})
    proposal.require_consistent()
    return Plan(version=snapshot.version, proposal=proposal)


def _switching_off(scope: Scope, snapshot: Snapshot) -> Plan:
    texts = snapshot.texts()
    if scope not in (switches := Switches(texts)).scopes:
        whole = scope.framework in switches.frameworks("")
        hint = "it is enabled for the cluster, and no bucket opts out" if whole else "see `dwctl compliance status`"
        raise NotFound("compliance.not_enabled", f"{title_of(scope)} is not enabled", hint=hint)
    return Plan(version=snapshot.version, proposal=Proposal(CATALOGUE, texts, {_key(scope): ""}))


async def _missing(context: FeatureContext, scope: Scope) -> AsyncIterator[str]:
    parts, checks = compliance_context(context), checks_of(scope.framework)
    if context.s3.scheme != "https":
        yield "S3 has no TLS on this node, so it refuses every request: name a certificate under [tls] in its settings"
    if CheckId.UNIQUE_USER in checks and not parts.access.holders.known():
        yield "no key is assigned to a person, so every key is refused: run `dwctl compliance key assign`"
    if CheckId.PURPOSE in checks and not parts.access.grants.known(scope.bucket and f"{scope.bucket}/"):
        yield "nobody has a grant, so nobody reaches the objects: run `dwctl compliance grant add`"
    federation = context.meta.view.federation()
    if federation and (others := [one.name for one in federation.others() if not one.witness]):
        needs = "TLS, holders of keys and grants" if CheckId.UNIQUE_USER in checks else "TLS"
        yield f"it holds in {first_few(others)} too, and each region needs its own {needs}"
    for check in checks:
        # The baseline of the settings is taken only by enabling.
        if check is not CheckId.CHANGES and (found := await parts.assessor.probe(check, scope)):
            yield f"{check} would be {found.state}: {found.why}{'; ' if found.hint else ''}{found.hint}"


async def _require_bucket(context: FeatureContext, scope: Scope) -> None:
    if scope.bucket:
        await fresh_bucket(dr_context(context).objects, scope.bucket, deadline=context.deadline())


def _key(scope: Scope) -> str:
    return ENABLED[scope.framework].key(bucket=scope.bucket)
