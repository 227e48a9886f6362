"""Declares the kinds of records that alerting stores in the control Raft group.

Each declaration says how backups treat the records, and whether a configuration file can manage them.
"""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY, LeftOut, Resumed, Saved

KINDS = (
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
