"""The cluster settings that control healing."""

from dwd.base.settings.declaration import Level, Setting
from dwd.base.settings.kinds import OrWord, Size, Whole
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
