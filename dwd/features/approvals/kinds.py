"""Declares the records that approvals store in the control Raft group."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY

KINDS = (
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
