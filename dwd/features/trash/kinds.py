"""Declares the records that this feature stores in the control Raft group."""

from dwd.api.admin.kinds.declaration import Kind
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY

KINDS = (
    Kind(
        name="trash_space",
        title="Emptied buckets and the space of the trash",
        records={"trash.emptied": HISTORY, "node.reclaimable": DERIVED},
    ),
)
