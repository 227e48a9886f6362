"""Installs the compliance checks on requests at startup, and loads the rest of the feature on demand.

Invariant: while a compliance framework such as SOC 2 is enabled, requests and jobs wait until the code that enforces it
is loaded.
"""

import math
from collections.abc import Awaitable
from functools import partial
from typing import TYPE_CHECKING

from dwd.api.config import S3, SignatureV2
from dwd.base.formats.classification import UNCLASSIFIED
from dwd.base.formats.compliance import CheckId, Framework
from dwd.base.ids import CONTROL_GROUP
from dwd.features.audit.recording.context import AuditContext
from dwd.features.compliance import metrics
from dwd.features.compliance.classification.audit_levels import required_level
from dwd.features.compliance.enforcement.ended_protections import EndedProtections
from dwd.features.compliance.enforcement.guards import get_enabled_frameworks, read_switches, refuse_signature_v2
from dwd.features.compliance.enforcement.repairs import settings_repairs
from dwd.features.compliance.settings import LOGOFF
from dwd.features.compliance.usage import TOTP_RECORDS, is_in_use, key_ages
from dwd.features.context import FeatureContext
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.state_check import StateChecker
from dwd.net.middleware.request import Interface, Request
from dwd.runtime.observability.metrics import Reading
from dwd.runtime.worker import Worker

if TYPE_CHECKING:
    from dwd.features.compliance.wiring import ComplianceContext

COMPLIANCE = "dwd.features.compliance.wiring:compliance_context"


async def start(context: FeatureContext) -> None:
    install_checks(context)
    context.get(JobRunner).missing_right = partial(_find_missing_grant, context)
    context.get(StateChecker).on_wrong.append(settings_repairs(context).record_corruption)
    export_gauges(context)
    if context.meta.view.topology_or_none() is not None and is_in_use(context):
        await context.build(COMPLIANCE)


def install_checks(context: FeatureContext) -> None:
    view, middleware, ages = context.meta.view, context.middleware, key_ages(context)

    def has_frameworks(_bucket: str) -> bool:
        """Raises Unavailable while the settings are unknown, so that no answer is kept."""
        return bool(read_switches(view.topology()).scopes)

    def check_key_age(request: Request) -> None:
        if CheckId.KEY_AGE in get_enabled_frameworks(view).checks_for(request.bucket):
            ages.check(request)

    middleware.add_demand(partial(required_level, view), lambda bucket: view.classification(bucket) is not UNCLASSIFIED)
    if context.get(S3).signature_v2 is SignatureV2.AUTO:
        middleware.add_check(partial(refuse_signature_v2, view), has_frameworks)
    middleware.add_check(partial(_enforce, context), has_frameworks)
    middleware.add_check(check_key_age, has_frameworks)


def export_gauges(context: FeatureContext) -> None:
    context.stack.callback(metrics.VIOLATED.watch(partial(_count_violations, context)))
    context.stack.callback(metrics.UNREVIEWED.watch(partial(_count_unreviewed, context)))


async def build_compliance_workers(context: FeatureContext) -> tuple[Worker, ...]:
    compliance: ComplianceContext = await context.build(COMPLIANCE)
    return compliance.sessions, compliance.watch, compliance.worker


def build_protection_workers(context: FeatureContext) -> tuple[Worker, ...]:
    return (EndedProtections(meta=context.meta, clock=context.clock, audit=context.get(AuditContext).recorder),)


def logoff_seconds(context: FeatureContext) -> float:
    """Returns how long a session may be idle, or infinity if no enabled framework requires a limit."""
    view = context.meta.view
    return (
        LOGOFF.effective_value(view.topology()) if CheckId.LOGOFF in get_enabled_frameworks(view).anywhere else math.inf
    )


def enrolled_logoff_seconds(context: FeatureContext, who: str) -> float:
    """Returns how long the caller may be idle, or infinity unless the caller has enrolled a second factor."""
    compliance = _get_if_loaded(context)
    return compliance.sessions.limit_ms / 1_000 if compliance and compliance.sessions.is_enrolled(who) else math.inf


def _get_if_loaded(context: FeatureContext) -> ComplianceContext | None:
    return context.components.get(COMPLIANCE)


def _enforce(context: FeatureContext, request: Request) -> Awaitable[None] | None:
    if compliance := _get_if_loaded(context):
        return compliance.enforcer.check(request)
    view = context.meta.view
    if get_enabled_frameworks(view).scopes or (
        request.door is not Interface.S3 and view.topology_or_none() is not None and view.has_records(TOTP_RECORDS)
    ):
        return _load_and_enforce(context, request)
    return None


async def _load_and_enforce(context: FeatureContext, request: Request) -> None:
    await context.build(COMPLIANCE)
    if (waiting := _enforce(context, request)) is not None:
        await waiting


async def _find_missing_grant(context: FeatureContext, job: JobRow) -> str:
    if CheckId.PURPOSE not in get_enabled_frameworks(context.meta.view).anywhere:
        return ""
    compliance: ComplianceContext = await context.build(COMPLIANCE)
    return compliance.safeguards.describe_missing_grant(job)


def _count_violations(context: FeatureContext) -> Reading:
    if not _should_report_counts(context):
        return []
    counts = compliance.worker.violations if (compliance := _get_if_loaded(context)) else {}
    return [
        (sum(counts[scope] for scope in counts if scope.framework is framework), {"framework": framework.value})
        for framework in Framework
    ]


def _count_unreviewed(context: FeatureContext) -> Reading:
    if not _should_report_counts(context):
        return []
    uses = compliance.access.emergencies.read_cached() if (compliance := _get_if_loaded(context)) else {}
    return sum(use.review is None for use in uses.values())


def _should_report_counts(context: FeatureContext) -> bool:
    """Returns whether this node exports the gauges of violations and of unreviewed emergency access.

    Only the leader of the control Raft group exports them, and not while it is still loading the compliance feature.
    """
    leads = context.meta.leads(CONTROL_GROUP) and context.meta.view.topology_or_none() is not None
    return leads and (_get_if_loaded(context) is not None or not is_in_use(context))
