"""Declares the records that the runbooks feature stores in the control Raft group."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY, TEMPORARY, Saved

KINDS = (
    Kind(
        name="runbooks",
        title="Runbooks",
        records={"runbook.source": Saved("runbook")},
        handler="dwd.features.runbooks.kind_handlers:RunbookHandler",
    ),
    Kind(
        name="runbook_runs",
        title="Runs of runbooks",
        records={"runbook.run": HISTORY, "runbook.step": HISTORY, "runbook.order": TEMPORARY, "runbook.check": DERIVED},
    ),
)
