"""Declares the records and tables that the SLO feature stores in the control Raft group."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind
from dwd.meta.core.control.backup_rules import HISTORY, Saved

KINDS = (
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
