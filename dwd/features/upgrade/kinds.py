"""Declares the kinds of records that upgrades store in the control Raft group, which holds cluster-wide state."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind
from dwd.meta.core.control.backup_rules import TEMPORARY

KINDS = (
    Kind(
        name="upgrades",
        records=dict.fromkeys(("upgrade.run", "upgrade.node", "upgrade.itinerary", "upgrade.consent"), TEMPORARY),
    ),
)
