"""Remembers that this node's copy of the settings table was found corrupt or edited, so that compliance can report it.

Such a table is repaired from the other replicas within seconds, possibly before `SettingsWatch` is loaded. This small
module is therefore active from node startup on.
"""

from dwd.base.clock import Clock
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.features.context import per_node

REPAIR_REPORTED_SECONDS = 15 * 60
"""How long a repair of the settings is reported.

The other replicas repair the rows within seconds, so the repair would otherwise go unnoticed.
"""


class SettingsRepairs:
    """Remembers that a scan found corrupt or edited settings in this node's replica."""

    def __init__(self, clock: Clock) -> None:
        self._clock, self._until_ms = clock, 0

    def record_corruption(self, group: GroupId, why: str) -> None:
        if group == CONTROL_GROUP and "table settings " in why:
            self._until_ms = self._clock.unix_ms() + REPAIR_REPORTED_SECONDS * 1000

    def is_recent(self) -> bool:
        return self._clock.unix_ms() < self._until_ms


settings_repairs = per_node(lambda context: SettingsRepairs(context.clock))
