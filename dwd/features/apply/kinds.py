"""Declares the records in which `dwctl apply` remembers its entries."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind
from dwd.meta.core.control.backup_rules import HISTORY, LeftOut

KINDS = (
    Kind(
        name="applied_entries",
        title="Applied and pruned entries",
        records={"apply.managed": LeftOut("The next apply records its entries again."), "apply.pruned": HISTORY},
    ),
)
