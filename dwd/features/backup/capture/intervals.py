"""Decides how long a continuous policy collects changes before it archives them, and what that costs in requests."""

from dwd.base.errors import DwError, InvalidArgument
from dwd.base.ids import GroupId, Stamp
from dwd.base.units import DAY_SECONDS, MIB, format_duration
from dwd.features.backup.capture.holds import Hold
from dwd.features.backup.catalogue.entries import Policy
from dwd.meta.core.shard.changelog.commands import HoldRow

CONTINUOUS_RPO_SECONDS = 60
"""The default recovery point objective (RPO) of a continuous policy."""
FOLLOWS_RPO = 0
AUTOMATIC_SECONDS_MAX = 300
"""The longest interval that follows from an RPO. A longer one would save only cents."""
INTERVAL_SECONDS_MAX = 3_600
MARKER_SECONDS = 10
"""The shortest time between two end markers on an S3 server."""
RELOAD_SECONDS = 60
"""The shortest time between two listings of the configuration on an S3 server. Each segment still checks the owner."""
COLLECTED_BYTES_MAX = 64 * MIB
"""The amount of new data that is archived without waiting. It fills several packs, so waiting would save nothing."""
HOLD_SHARE = 16
"""Changes are archived without waiting once they fill this fraction of a shard's hold."""
_MEASURED_BYTES_MAX = 8 * MIB
_CHANGE_BYTES = 1024


def archive_interval(policy: Policy) -> int:
    """Returns the seconds between two segments. By default, two thirds of the RPO remain for uploads and retries."""
    return policy.archive_interval_seconds or max(1, min(policy.rpo_seconds // 3, AUTOMATIC_SECONDS_MAX))


def choose_first_interval(rpo_seconds: int) -> int:
    """Returns the `archive_interval_seconds` of a new policy that does not specify it."""
    return FOLLOWS_RPO if rpo_seconds else 1


def check_interval(policy: Policy) -> None:
    """Raises InvalidArgument if the policy's interval leaves no time for a retry within its RPO."""
    interval, rpo = policy.archive_interval_seconds, policy.rpo_seconds or CONTINUOUS_RPO_SECONDS
    if interval > INTERVAL_SECONDS_MAX:
        message, hint = "the archive interval must be at most 1h", "try --archive-interval auto"
        raise InvalidArgument("backup.archive_interval", message, hint=hint)
    if policy.continuous and interval > max(1, rpo // 2):
        message = f"the archive interval must be at most half of the RPO, which is {format_duration(rpo)}"
        raise InvalidArgument("backup.archive_interval", message, hint="raise --rpo, or use --archive-interval auto")


def estimate_monthly_requests(policy: Policy) -> int:
    """Returns the uploads and listings that the archive needs in 30 days on S3, if small writes never pause."""
    interval, month = archive_interval(policy), 30 * DAY_SECONDS
    packs_and_segments = 2 * month // interval
    return packs_and_segments + month // max(interval, MARKER_SECONDS) + month // max(interval, RELOAD_SECONDS)


class Collector:
    """Lets one policy's changes wait until the interval has passed, or until they are large. Times are monotonic."""

    def __init__(self, policy: Policy) -> None:
        self._interval = archive_interval(policy)
        limited = policy.bytes_per_second * self._interval // 2
        self._bytes_max = min(COLLECTED_BYTES_MAX, limited or COLLECTED_BYTES_MAX)
        self._due_at, self._measured, self._bytes = 0.0, Stamp(0), 0

    def restart(self, now: float, *, has_backlog: bool) -> None:
        """Begins the next interval. `now` is when the last segment was begun."""
        self._due_at = 0.0 if has_backlog or self._interval == 1 else now + self._interval
        self._measured, self._bytes = Stamp(0), 0

    async def is_due(self, hold: Hold, rows: dict[GroupId, HoldRow], now: float) -> bool:
        """Returns whether there are changes that should wait no longer."""
        if not (newest := max((row.newest for row in rows.values()), default=Stamp(0))):
            return False
        if now >= self._due_at or any(row.bytes_held * HOLD_SHARE >= row.bytes_max for row in rows.values()):
            return True
        if (after := max(self._measured, *(row.since for row in rows.values()))) < newest:
            shards = tuple(shard for shard, row in rows.items() if row.newest > after)
            try:
                images, self._measured = await hold.read_changes(shards, after, newest, _MEASURED_BYTES_MAX)
            except DwError:
                return True  # archiving meets the same error, and handles it
            self._bytes += sum(_CHANGE_BYTES + (image.content.size if image.content else 0) for image in images)
        return self._bytes >= self._bytes_max
