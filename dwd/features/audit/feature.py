"""Records requests in a tamper-evident log, archives the log, and exports it to a SIEM."""

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.admin.points import NODE_STATUS, RESERVATIONS, SETTINGS_CHECKS, SYSTEM_BUCKETS
from dwd.api.plugins.feature import Feature, WorkerSpec, declare_service, has_records
from dwd.api.points import CONSOLE_PAGES, GUARDED_BUCKETS
from dwd.features.alerting.points import ALERT_RULES
from dwd.features.audit.recording.hook.levels import OBJECTS
from dwd.features.audit.retention.settings import SETTINGS
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.features.sql.points import SQL_TABLES
from dwd.meta.core.control.backup_rules import DERIVED, LeftOut, Resumed, Saved
from dwd.meta.core.control.state import Part
from dwd.meta.view import TOPOLOGY

_OWN_LOG = LeftOut("A new cluster starts its own audit log, with its own key.")

OWN_KINDS = (
    Kind(
        name="siem_sinks",
        title="SIEM sinks",
        records={"siem.sink": Saved("SIEM sink", Resumed.ON_CONNECT, progress=("cursor",))},
        handler="dwd.features.audit.kind_handlers:SinkHandler",
    ),
    Kind(
        name="audit_log",
        title="Audit log and anchors",
        records={
            "audit.anchor": LeftOut(
                "An anchor stores the roots of the lost cluster's audit log.",
                "add anchors for the new audit log: `dwctl audit anchor add`",
            ),
            "audit.vault": LeftOut(
                _OWN_LOG.reason,
                "a new audit log was started: the old segments are in the bucket dwd-audit-*; renew any hold on it",
            ),
            "audit.shortage": DERIVED,
            "audit.compared_level": DERIVED,
            **dict.fromkeys(("trail-key", "trail-group", "audit.foreign_root", "audit.copy"), _OWN_LOG),
        },
    ),
)
"""Each kind says how backups treat its records, and whether a configuration file can manage them."""

FEATURE = Feature(
    name="audit",
    needs=("alerting",),
    start="dwd.features.audit.wiring:start",
    services=(
        declare_service("Audit", "dwd.features.audit.api.servicer:AuditServicer"),
        declare_service("Siem", "dwd.features.audit.api.siem:SiemServicer"),
    ),
    workers=(
        WorkerSpec("audit.found", "dwd.features.audit.wiring:workers", wakes_on=TOPOLOGY),
        WorkerSpec("audit.roots", "dwd.features.audit.wiring:workers"),
        WorkerSpec("audit.seal", "dwd.features.audit.retention.wiring:workers"),
        WorkerSpec("audit.anchor", "dwd.features.audit.retention.anchors.wiring:workers", has_records("audit.anchor")),
        WorkerSpec(
            "audit.levels",
            "dwd.features.audit.shared_levels:workers",
            when=lambda context: context.meta.view.federation() is not None,
            wakes_on=frozenset({Part.TOPOLOGY, Part.BUCKETS, Part.RECORDS, Part.REGIONS}),
        ),
        WorkerSpec("siem.courier", "dwd.features.audit.siem.exporter:workers", has_records("siem.sink")),
    ),
    settings=(OBJECTS, *SETTINGS),
    admin_only=("audit.", "siem."),
    extensions=(
        KINDS.add("dwd.features.audit.feature:OWN_KINDS"),
        SQL_TABLES.add("dwd.features.audit.sql_table:TABLE"),
        DOCTOR_CHECKS.add("dwd.features.audit.doctor:CHECKS"),
        NODE_STATUS.add("dwd.features.audit.wiring:add_status"),
        RESERVATIONS.add(
            "dwd.features.audit.retention.anchors.reservations:list_reservations", when=has_records("audit.anchor")
        ),
        SETTINGS_CHECKS.add("dwd.features.audit.retention.wiring:check_retention"),
        SYSTEM_BUCKETS.add("dwd.features.audit.retention.archive:is_audit_archive"),
        GUARDED_BUCKETS.add("dwd.features.audit.retention.archive:is_audit_archive"),
        CONSOLE_PAGES.add("dwd.features.audit.pages:PAGES"),
        ALERT_RULES.add("dwd.features.audit.alerts:SECTIONS"),
    ),
    audited_fields="address credential format index networks outcome place request_id target_prefix",
    declared_fields=("dwd.features.audit.retention.settings:ANCHOR_NAME",),
)
