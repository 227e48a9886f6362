"""The cluster settings that control healing, which is the repair and rebalancing of blocks."""

from dwd.base.settings.declaration import Level, Setting
from dwd.base.settings.kinds import OneOf, OrWord, Size, Whole
from dwd.base.units import KIB, TIB

PACE = Setting(
    name="heal.pace",
    kind=OrWord(Size(least=64 * KIB, most=TIB, per_second=True), "auto"),
    default=None,
    per=Level.NODE,
    affects=(
        "Bytes per second that repair and rebalancing can use on each device. Takes effect immediately. With "
        "auto, they use the capacity that clients leave free. Urgent repairs exceed a fixed rate."
    ),
)
EXPOSURE_MINUTES = Setting(
    name="heal.exposure_minutes",
    kind=Whole(least=1, most=7 * 24 * 60, unit="minutes"),
    default=30,
    affects=(
        "How long a block can stay one failure away from being unreadable before `dwctl heal status` raises an alarm."
    ),
)
FULLY_REDUNDANT = Setting(
    name="heal.fully_redundant",
    kind=OneOf({meaning: meaning for meaning in ("auto", "repaired", "protected")}),
    default="auto",
    affects=(
        "Meaning of `fully_redundant` in the cluster status. repaired: no block awaits repair, as in dwd 1.1. "
        "protected: in addition, nothing has only one copy. auto: protected, but repaired for a runbook that waits "
        "after `device.drain` or `node.replace`, unless its next action lacks safety checks."
    ),
)
