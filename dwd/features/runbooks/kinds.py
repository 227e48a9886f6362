"""Declares what runbooks store in the control group."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind
from dwd.meta.core.control.backup_rules import HISTORY, TEMPORARY

KINDS = (
    Kind(
        name="runbook_runs",
        title="Runs of runbooks",
        records={"runbook.run": HISTORY, "runbook.step": HISTORY, "runbook.order": TEMPORARY},
        note="A runbook itself is a file that each run submits, so there is nothing to apply.",
    ),
)
