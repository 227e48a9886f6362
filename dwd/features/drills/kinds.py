"""Declares the kinds of records that drills store in the control Raft group."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind
from dwd.meta.core.control.backup_rules import HISTORY, TEMPORARY, LeftOut

KINDS = (
    Kind(
        name="drills",
        title="Drill schedules",
        stored_with="schedules",
        handler="dwd.features.drills.kind_handlers:DrillHandler",
        after=("backup_policies",),
    ),
    Kind(
        name="canaries",
        title="Canaries",
        records={
            "drill.canary": LeftOut(HISTORY.reason, "enable canaries again: `dwctl drill canary on`"),
            "drill.canary_page": HISTORY,
        },
        handler="dwd.features.drills.kind_handlers:CanaryHandler",
        after=("buckets",),
    ),
    Kind(
        name="drill_reports",
        title="Drill reports",
        records={
            **dict.fromkeys(("drill.report", "drill.verdict", "drill.signer"), HISTORY),
            **dict.fromkeys(("drill.draft", "drill.envelope", "drill.injection"), TEMPORARY),
        },
    ),
)
