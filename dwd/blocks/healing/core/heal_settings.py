"""The cluster settings that control healing, which is the repair and rebalancing of blocks."""

from dwd.base.settings.declaration import Level, Setting
from dwd.base.settings.kinds import Duration, OrWord, Size, Whole
from dwd.base.units import DAY_SECONDS, HOUR_SECONDS, KIB, TIB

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
DEADLINE = Setting(
    name="heal.deadline",
    kind=Duration(least=HOUR_SECONDS, most=365 * DAY_SECONDS),
    default=DAY_SECONDS,
    affects=(
        "How long the rebuild of full devices may take under client load. Repair never slows down for clients below "
        "the rate that this requires. It does not apply to scrubs, to rebalancing while no device is lost, or under a "
        "fixed `heal.pace`. Takes effect within seconds."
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
