"""Defines the cluster settings for SLOs."""

from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from dwd.base.frozen import frozen
from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import SWITCH, Kind


@frozen(kw_only=False)
class TimeZone(Kind[str]):
    """A name of the IANA time zone database."""

    @property
    def allowed(self) -> str:
        return "a time zone such as UTC or Europe/Berlin"

    def parse(self, text: str) -> str:
        if text == "UTC":
            return text
        try:
            return ZoneInfo(text).key
        except ZoneInfoNotFoundError, OSError:
            raise ValueError(text) from None


HOLD_RISKY_WORK = Setting(
    name="slo.hold_risky_work",
    kind=SWITCH,
    default=False,
    affects=(
        "Pauses rebalancing, and new jobs that change a bucket's profile or merge shards, while an error budget "
        "is below 10 %. Repair is never paused."
    ),
)
TIME_ZONE = Setting(
    name="slo.time_zone",
    kind=TimeZone(),
    default="UTC",
    affects="Time zone for the day and month boundaries of SLO reports. Stored reports keep their original time zone.",
)
