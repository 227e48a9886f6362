"""Decides when to retry a failed request, and how to back off from a server that says "slow down".

All requests to one server share an `AdaptiveThrottle`. Its pause doubles with each "slow down" and shrinks on success.
Each request waits a random part of the pause, so that they do not all return at once.

Source: AWS Architecture Blog, "Exponential Backoff And Jitter" (full jitter); AWS "Retry behavior".
"""

from dwd.base import backoff
from dwd.base.clock import Rng
from dwd.base.errors import Busy, Corrupt, DwError
from dwd.objects.s3client.core.refusals import is_unknown

TRIES_MAX = 6
UNKNOWN_TRIES_MAX = 3
PAUSE_SECONDS_MIN = 0.2
PAUSE_SECONDS_MAX = 20.0
WANTED_SECONDS_MAX = 60.0
"""The longest Retry-After delay that is honored."""


def should_retry(error: DwError, failures: int) -> bool:
    """Returns whether to try again after this many `failures`. Corrupt data may have been damaged in transit."""
    if error.retryable or isinstance(error, Corrupt):
        return failures < TRIES_MAX
    return is_unknown(error) and failures < UNKNOWN_TRIES_MAX


def choose_retry_seconds(failures: int, rng: Rng) -> float:
    """Returns a random retry delay that grows exponentially with the number of consecutive failures."""
    return rng.uniform(0.0, backoff.exponential(failures, PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX))


class AdaptiveThrottle:
    """The back-off state of one server. Times are seconds of the monotonic clock."""

    def __init__(self, rng: Rng) -> None:
        self._rng = rng
        self._pause = 0.0
        self._until = 0.0

    def wait_seconds(self, now: float) -> float:
        """Returns how long the next request must wait."""
        return backoff.add_jitter(self._until - now, self._rng) if self._until > now else 0.0

    def record_failure(self, error: DwError, now: float, *, wanted_seconds: float = 0.0) -> None:
        """Records a failure. `wanted_seconds` is the server's Retry-After."""
        if not isinstance(error, Busy):
            return
        if error.fields.get("s3_code") == "SlowDownRead":
            return  # MinIO returns this for one damaged object, which must not delay the others
        if now >= self._until:  # failures of concurrent requests double the pause only once
            self._pause = backoff.double_pause(self._pause, PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX)
        self._until = max(self._until, now + max(self._pause, min(wanted_seconds, WANTED_SECONDS_MAX)))

    def record_success(self) -> None:
        self._pause *= 0.9
