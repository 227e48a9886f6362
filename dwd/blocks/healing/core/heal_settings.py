"""The settings of the cluster that steer healing."""

from dwd.base.settings.declaration import Level, Setting
from dwd.base.settings.kinds import OrWord, Size, Whole
from dwd.base.units import KIB, TIB

PACE = Setting(
    name="heal.pace",
    kind=OrWord(Size(least=64 * KIB, most=TIB, per_second=True), "auto"),
    default=None,
    per=Level.NODE,
    affects="Repair and rebalancing may use so many bytes a second of each device, at once. With auto they take what "
    "clients leave. Urgent repairs go faster than a fixed pace.",
)
EXPOSURE_MINUTES = Setting(
    name="heal.exposure_minutes",
    kind=Whole(least=1, most=7 * 24 * 60, unit="minutes"),
    default=30,
    affects="A block may be one loss from unreadable for so long. After that, `dwctl heal status` raises an alarm.",
)
