"""Builds a node's table of compliance checks, by pairing each check's self-test with its probe for violations."""

from collections.abc import Awaitable, Callable
from functools import partial

from dwd.base.formats.compliance import Check, CheckFinding, CheckId, Scope
from dwd.base.frozen import frozen
from dwd.features.audit.recording.context import AuditContext
from dwd.features.backup.context import dr_context
from dwd.features.compliance.enforcement.checks.access import AccessChecks
from dwd.features.compliance.enforcement.checks.audit_log import AuditChecks
from dwd.features.compliance.enforcement.checks.classes import ClassChecks
from dwd.features.compliance.enforcement.checks.continuity import ContinuityChecks
from dwd.features.compliance.enforcement.checks.crypto import CryptoChecks
from dwd.features.compliance.enforcement.checks.data import DataChecks
from dwd.features.compliance.enforcement.safeguards import Safeguards
from dwd.features.compliance.enforcement.self_test_client import SelfTestClient
from dwd.features.compliance.enforcement.sessions import Sessions
from dwd.features.compliance.enforcement.settings_watch import SettingsWatch
from dwd.features.compliance.reports.incidents import Incidents
from dwd.features.compliance.reports.wiring import build_review_watch, grant_store
from dwd.features.compliance.usage import always_accepts_v2, key_ages
from dwd.features.context import FeatureContext
from dwd.features.intrusion.wiring import intrusion_worker


@frozen(kw_only=False)
class SampledCheck:
    """A `Check` that pairs a self-test with an optional probe for existing violations.

    The self-test's result names the tested node, so that no report claims a wider test. A check without a probe relies
    only on the code that rejects requests.
    """

    node: str
    run_self_test: Callable[[Scope], Awaitable[str]]
    run_probe: Callable[[Scope], Awaitable[CheckFinding | None]] | None = None

    async def probe(self, scope: Scope) -> CheckFinding | None:
        """Looks for a violation, or returns None if the check has no probe."""
        return await self.run_probe(scope) if self.run_probe else None

    async def self_test(self, scope: Scope) -> str:
        where = f"node {self.node}" if scope.bucket else f"node {self.node} and at most one bucket"
        return f"{await self.run_self_test(scope)} (sampled on {where})"


def build_checks(
    context: FeatureContext, canary: SelfTestClient, sessions: Sessions, safeguards: Safeguards, watch: SettingsWatch
) -> dict[CheckId, Check]:
    view, clock, objects, log = context.meta.view, context.clock, context.regions.objects, context.get(AuditContext)
    access = AccessChecks(
        view=view,
        clock=clock,
        canary=canary,
        access=grant_store(context),
        sessions=sessions,
        lockout_trial=intrusion_worker(context).simulate_lockouts,
    )
    audit = AuditChecks(
        view=view,
        clock=clock,
        canary=canary,
        middleware=context.middleware,
        audit=log.recorder,
        reader=log.reader,
        watch=watch,
    )
    crypto = _build_crypto_checks(context, watch)
    continuity = ContinuityChecks(dr=dr_context(context), clock=clock, canary=canary, safeguards=safeguards)
    data, classes = DataChecks(view=view, objects=objects, canary=canary), ClassChecks(view=view, objects=objects)
    reviews, incidents = build_review_watch(context), Incidents(context.meta, clock)
    check = partial(SampledCheck, context.node_name)
    return {
        CheckId.ACCESS_REVIEW: check(reviews.self_test, reviews.probe),
        CheckId.INCIDENTS: check(incidents.self_test, incidents.probe),
        CheckId.ANONYMOUS: check(access.verify_anonymous),
        CheckId.UNIQUE_USER: check(access.verify_unique_user),
        CheckId.LEAST_PRIVILEGE: check(access.verify_least_privilege),
        CheckId.PURPOSE: check(access.verify_purpose),
        CheckId.MINIMUM_NECESSARY: check(access.verify_minimum_necessary),
        CheckId.BREAK_GLASS: check(access.verify_break_glass, access.probe_reviews),
        CheckId.LOGOFF: check(access.verify_logoff),
        CheckId.LOCKOUT: check(access.verify_lockout),
        CheckId.TLS: check(data.verify_tls),
        CheckId.ENCRYPTION: check(data.verify_encryption, data.probe_encryption),
        CheckId.EGRESS: check(data.verify_egress, data.probe_egress),
        CheckId.VALIDATION: check(data.verify_validation),
        CheckId.AUDIT_ACCESS: check(audit.verify_access, audit.probe_recording),
        CheckId.AUDIT_RETENTION: check(audit.verify_retention),
        CheckId.CHANGES: check(audit.verify_changes, audit.probe_drift),
        CheckId.BACKUPS: check(continuity.verify_backups, continuity.probe_backups),
        CheckId.DRILLS: check(continuity.verify_drills, continuity.probe_drills),
        CheckId.AVAILABILITY: check(continuity.verify_availability, continuity.probe_availability),
        CheckId.CLASSIFICATION: check(classes.verify_classification),
        CheckId.RETENTION: check(classes.verify_retention, classes.probe_retention),
        CheckId.DISPOSAL: check(classes.verify_disposal),
        CheckId.PAN_DETECTION: check(classes.verify_card_detection, classes.probe_non_pci),
        CheckId.PAN_MASKING: check(classes.verify_masking),
        CheckId.ALGORITHMS: check(crypto.verify_algorithms, crypto.probe_signatures),
        CheckId.KEY_AGE: check(crypto.verify_key_age, crypto.probe_key_age),
    }


def _build_crypto_checks(context: FeatureContext, watch: SettingsWatch) -> CryptoChecks:
    return CryptoChecks(
        ages=key_ages(context),
        cluster=context.cluster,
        clock=context.clock,
        signature_v2=always_accepts_v2(context),
        elsewhere=watch.violation_elsewhere,
    )
