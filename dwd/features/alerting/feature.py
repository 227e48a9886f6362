"""Evaluates alert rules, and notifies people through their channels."""

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.admin.points import CLUSTER_STATUS, EXPLAINERS
from dwd.api.plugins.feature import Feature, WorkerSpec, declare_service, has_records
from dwd.api.points import CONSOLE_PAGES
from dwd.features.alerting.points import ALERT_RULES
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY, LeftOut, Resumed, Saved
from dwd.runtime.pacing import PACE_FULL

OWN_KINDS = (
    Kind(
        name="alert_channels",
        title="Alert channels",
        records={"alert.channel": Saved("alert channel", Resumed.ON_CONNECT)},
        handler="dwd.features.alerting.kind_handlers:ChannelHandler",
    ),
    Kind(
        name="escalations",
        title="Escalation policies",
        records={"alerts/open/policies": Saved("escalation policy", Resumed.ON_CONNECT)},
        handler="dwd.features.alerting.kind_handlers:EscalationHandler",
        after=("alert_channels",),
    ),
    Kind(
        name="alert_rules",
        title="Changes to alert rules",
        records={"alerts/open/tunings": Saved("alert rule override")},
        handler="dwd.features.alerting.kind_handlers:RuleHandler",
    ),
    Kind(
        name="alerts",
        title="Alerts and silences",
        records={
            "alerts/open/silences": LeftOut(
                "They applied to alerts of the lost cluster.", "silences are not restored: see `dwctl alert list`"
            ),
            **dict.fromkeys(("alerts/head", "alerts/history", "alerts/message", "alerts/open/posted"), HISTORY),
            **dict.fromkeys(("alerts/open/alerts", "alerts/open/incidents", "alerts/open/deliveries"), DERIVED),
        },
    ),
)
FEATURE = Feature(
    name="alerting",
    needs=("metrics",),
    start="dwd.features.alerting.wiring:start",
    services=(
        declare_service("AlertChannels", "dwd.features.alerting.api.channels:AlertChannelsServicer"),
        declare_service("Alerts", "dwd.features.alerting.api.servicer:AlertsServicer"),
    ),
    workers=(
        # Any channel starts it, which loads the vendors' code. When an alert fires, the disk may no longer be readable.
        WorkerSpec(
            "alerting.heartbeat",
            "dwd.features.alerting.channels.heartbeat:workers",
            when=has_records("alert.channel"),
            pace=PACE_FULL,
        ),
    ),
    extensions=(
        KINDS.add("dwd.features.alerting.feature:OWN_KINDS"),
        DOCTOR_CHECKS.add("dwd.features.alerting.doctor:CHECKS"),
        ALERT_RULES.add("dwd.features.alerting.rules.table:BUILT_IN"),
        CLUSTER_STATUS.add("dwd.features.alerting.api.queries:add_status"),
        EXPLAINERS.add("dwd.features.alerting.why:FINDERS"),
        CONSOLE_PAGES.add("dwd.features.alerting.pages:PAGES"),
    ),
    audited_fields="channel channels comment group_by ids matchers names networks priorities recipients "
    "schedules sender severities severity tags teams",
)
