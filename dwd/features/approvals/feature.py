"""Alerts all regions to destructive operations, and can make them wait for a second operator or a delay."""

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.plugins.feature import Feature, WorkerSpec, declare_service, has_records
from dwd.features.alerting.points import ALERT_RULES
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY
from dwd.meta.core.control.state import Part
from dwd.regions.approval_delay import DELAY

OWN_KINDS = (
    Kind(
        name="approvals",
        title="Destructive operations and their approvals",
        records={
            "approval.operation": HISTORY,
            "approval.activation": HISTORY,
            "approval.key": HISTORY,
            "approval.delay": DERIVED,
        },
    ),
)

FEATURE = Feature(
    name="approvals",
    needs=("alerting",),
    start="dwd.features.approvals.guard:start",
    services=(declare_service("Approvals", "dwd.features.approvals.api:ApprovalsServicer"),),
    workers=(
        WorkerSpec(
            "approvals.share",
            "dwd.features.approvals.guard:workers",
            when=has_records("approval.operation", "approval.activation"),
            wakes_on=frozenset({Part.RECORDS, Part.REGIONS}),
        ),
    ),
    settings=(DELAY,),
    admin_only=("approvals.",),
    extensions=(
        KINDS.add("dwd.features.approvals.feature:OWN_KINDS"),
        ALERT_RULES.add("dwd.features.approvals.alerts:SECTIONS"),
    ),
)
