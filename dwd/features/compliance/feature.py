"""Classifies data, enforces the controls of a compliance framework, and reports to auditors."""

from dwd.api.admin.kinds.declaration import KINDS, Kind, Replication
from dwd.api.admin.points import KEY_IMPORTS, NOT_ROLLED_BACK, PERSONAL_KEYS, SETTINGS_CHECKS
from dwd.api.plugins.access import ADMINS
from dwd.api.plugins.feature import Feature, JobSpec, WorkerSpec, declare_service, has_records
from dwd.api.points import CALLER_SESSION_LIMITS, CONSOLE_PAGES, GUARDED_BUCKETS, SESSION_LIMITS
from dwd.base.settings.frameworks import ENABLED
from dwd.features.alerting.points import ALERT_RULES
from dwd.features.compliance.settings import (
    ALLOWED_NUMBERS,
    DETECT_PERCENT,
    DIRECTORY_PEOPLE,
    INCIDENT_SILENCE,
    LOGOFF,
    REVIEW_INTERVAL,
)
from dwd.features.compliance.usage import TOTP_RECORDS, has_sessions, is_in_use, should_watch_settings
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY, TEMPORARY, LeftOut, Saved

_EVIDENCE = LeftOut(
    "It is evidence about the lost cluster, and goes into evidence packages.",
    "incidents, access reviews and disposal certificates are not restored: keep the old evidence packages",
)


OWN_KINDS = (
    Kind(name="frameworks", title="Compliance frameworks", stored_with="settings", replication=Replication.ALL_REGIONS),
    Kind(
        name="data_classes",
        title="Retention and legal holds of data classes",
        records={
            "classes": Saved("retention or legal hold", merged=True),
            "class.proposal": DERIVED,
            **dict.fromkeys(("class.inventory", "class.blocks"), TEMPORARY),
        },
        replication=Replication.ALL_REGIONS,
    ),
    Kind(
        name="grants",
        title="Grants and key holders",
        records={
            "compliance.grant": Saved("grant", bucket_stamp="bucket_created"),
            "compliance.holder": Saved("key holder"),
            "compliance.session": TEMPORARY,
            "compliance.ends": DERIVED,
        },
    ),
    Kind(
        name="second_factors",
        title="Second factors",
        records={
            TOTP_RECORDS: Saved("second factor", progress=("used_step", "failures", "tried_ms"), in_drills=False),
            "compliance.totp_pending": TEMPORARY,
        },
    ),
    Kind(
        name="emergency_access",
        title="Emergency access",
        records={
            "compliance.emergency": LeftOut(
                "Emergency access applies to one emergency, and the audit log records each use.",
                "emergency access is not restored: review its last uses in the old audit log",
            )
        },
    ),
    Kind(
        name="evidence",
        title="Incidents, access reviews and evidence",
        records={
            **dict.fromkeys(("incident.open", "incident.closed", "incident.story", "incident.count"), _EVIDENCE),
            **dict.fromkeys(("review.head", "review.page", "class.certificate"), _EVIDENCE),
            **dict.fromkeys(
                ("compliance.sheet", "compliance.baseline", "compliance.drift", "compliance.search"), DERIVED
            ),
            "compliance.history": HISTORY,
        },
    ),
)
_WORKERS = "dwd.features.compliance.startup:build_compliance_workers"

FEATURE = Feature(
    name="compliance",
    needs=("alerting", "audit", "backup", "drills", "intrusion", "runbooks", "slo", "vulnerabilities"),
    start="dwd.features.compliance.startup:start",
    services=(
        declare_service("DataClasses", "dwd.features.compliance.classification.api.servicer:DataClassesServicer"),
        declare_service("Compliance", "dwd.features.compliance.enforcement.api.servicer:ComplianceServicer"),
        declare_service("Incidents", "dwd.features.compliance.reports.api.incidents:IncidentsServicer"),
        declare_service("AccessReviews", "dwd.features.compliance.reports.api.reviews:AccessReviewsServicer"),
        declare_service("Attestation", "dwd.features.compliance.reports.api.servicer:AttestationServicer"),
    ),
    jobs=(JobSpec("class.dispose", ADMINS, "dwd.features.compliance.classification.disposal.wiring:job_kinds"),),
    workers=(
        WorkerSpec("compliance.sessions", _WORKERS, has_sessions),
        WorkerSpec("compliance.settings", _WORKERS, should_watch_settings),
        WorkerSpec("compliance.checks", _WORKERS, is_in_use, calls_listeners=True),
        WorkerSpec("compliance.ends", "dwd.features.compliance.startup:build_protection_workers"),
        WorkerSpec(
            "compliance.reviews",
            "dwd.features.compliance.reports.wiring:build_review_workers",
            has_records("review.head"),
        ),
    ),
    settings=(
        *ENABLED.values(),
        ALLOWED_NUMBERS,
        DETECT_PERCENT,
        DIRECTORY_PEOPLE,
        INCIDENT_SILENCE,
        LOGOFF,
        REVIEW_INTERVAL,
    ),
    admin_only=("classes.", "compliance."),
    extensions=(
        KEY_IMPORTS.add(
            "dwd.features.compliance.enforcement.grant_store:forget_assignment",
            when=lambda context: context.meta.view.has_records("compliance.holder"),
        ),
        PERSONAL_KEYS.add("dwd.features.compliance.enforcement.grant_store:is_assigned"),
        KINDS.add("dwd.features.compliance.feature:OWN_KINDS"),
        SETTINGS_CHECKS.add("dwd.features.compliance.enforcement.floors:require_compliant"),
        NOT_ROLLED_BACK.add("dwd.features.compliance.enforcement.core.switches:is_framework_setting"),
        GUARDED_BUCKETS.add("dwd.features.compliance.classification.audit_levels:is_regulated"),
        GUARDED_BUCKETS.add("dwd.features.compliance.enforcement.guards:is_under_a_framework"),
        SESSION_LIMITS.add("dwd.features.compliance.startup:logoff_seconds"),
        CALLER_SESSION_LIMITS.add("dwd.features.compliance.startup:enrolled_logoff_seconds"),
        CONSOLE_PAGES.add("dwd.features.compliance.pages:PAGES"),
        ALERT_RULES.add("dwd.features.compliance.alerts:SECTIONS"),
    ),
    audited_fields="framework note person purpose severity",
    audited_arguments="class",
    declared_fields=("dwd.features.compliance.settings:PERSON",),
)
