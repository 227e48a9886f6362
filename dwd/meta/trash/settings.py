"""Defines how long each bucket keeps deleted and overwritten objects."""

from dwd.base.frozen import frozen
from dwd.base.settings.declaration import Level, Setting, Stored
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.settings.keys import Scope
from dwd.base.settings.kinds import Duration, Kind, OrWord

OFF = 0
_DAY_SECONDS = 86_400
_DURATION = OrWord(Duration(least=1, most=365 * _DAY_SECONDS), "off")


@frozen
class _Period(Kind[int]):
    """Seconds, where 0 is written as "off"."""

    @property
    def allowed(self) -> str:
        return _DURATION.allowed

    def parse(self, text: str) -> int:
        return _DURATION.parse(text) or OFF

    def store(self, value: int) -> str:
        return _DURATION.store(value or None)


TRASH_PERIOD = Setting(
    name="trash.period",
    kind=_Period(),
    default=7 * _DAY_SECONDS,
    per=Level.BUCKET,
    affects=(
        "How long deleted and overwritten objects can be restored. A shorter period also drops what is already in "
        "the trash. A bucket under a compliance framework keeps no "
        "trash unless this is set for that bucket."
    ),
)


def trash_seconds(stored: Stored, bucket: str = "") -> int:
    """Returns the period of a bucket or of the store, or 0 for no trash."""
    layer = TRASH_PERIOD.resolve(stored, Scope(bucket=bucket))
    return OFF if layer.level is not Level.BUCKET and enabled_frameworks(stored, bucket) else layer.value
