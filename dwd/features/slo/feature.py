"""Counts requests against service level objectives, and tracks their error budgets."""

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.plugins.feature import Feature, WorkerSpec, declare_service
from dwd.api.points import CONSOLE_PAGES
from dwd.base.ids import CONTROL_GROUP
from dwd.features.alerting.points import ALERT_RULES
from dwd.features.slo.core.slo_settings import HOLD_RISKY_WORK, TIME_ZONE
from dwd.features.sql.points import SQL_TABLES
from dwd.meta.core.control.backup_rules import HISTORY, Saved

OWN_KINDS = (
    Kind(
        name="slos",
        title="SLOs",
        records={"slo.objectives": Saved("SLO definition")},
        handler="dwd.features.slo.kind_handlers:ObjectiveHandler",
        after=("buckets", "canaries"),
    ),
    Kind(
        name="error_budgets",
        title="Error budgets and SLO reports",
        tables=dict.fromkeys(("tallies", "tally_causes", "tally_streams"), HISTORY),
        records=dict.fromkeys(("slo.report", "slo.maintenance", "slo.outages"), HISTORY),
    ),
)

FEATURE = Feature(
    name="slo",
    needs=("alerting",),
    start="dwd.features.slo.wiring:start",
    services=(declare_service("Slos", "dwd.features.slo.api.servicer:SlosServicer"),),
    workers=(
        WorkerSpec(
            "slo.report",
            "dwd.features.slo.months:build_report_workers",
            when=lambda context: context.meta.leads(CONTROL_GROUP),
        ),
    ),
    settings=(HOLD_RISKY_WORK, TIME_ZONE),
    extensions=(
        KINDS.add("dwd.features.slo.feature:OWN_KINDS"),
        SQL_TABLES.add("dwd.features.slo.sql_table:TABLE"),
        CONSOLE_PAGES.add("dwd.features.slo.pages:PAGES"),
        ALERT_RULES.add("dwd.features.slo.alerts:SECTIONS"),
    ),
    audited_fields="format",
)
