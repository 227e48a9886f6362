"""Decides how long a failing job is retried.

A job waits indefinitely for an outage to end, but retries the failure of a single item only for a limited time.

The time spent retrying is stored at the end of the job's `blocker`, the text that says why the job is waiting. So a
node that takes the job over continues from the stored time, and time without a runner does not count. Pausing the job
resets the time.
"""

import re

from dwd.base.errors import DwError, NoSpace
from dwd.meta.core.control.state import TEXT_CHARACTERS_MAX

NO_PROGRESS = "job.no_progress"
_OUTAGE_CODES = (
    "meta.",
    "raft.",
    "rpc.",
    "geo.undecided",
    "objects.kms_unavailable",
    "remote.unreachable",
    "remote.keys_expired",
    "remote.bad_keys",
    "repository.unmounted",
    "backup.running",
    "backup.locking",
    "backup.pruning",
    "backup.repo_in_use",
)
"""The prefixes of error codes that count as outages: a whole service is unavailable, or another job holds a lock."""
_TRANSITION_KINDS = ("shard.", "upgrade.", "authority.", "failover.", "region.fail", "region.fence", "region.drain")
PAUSED_KINDS = frozenset({"class.dispose"})
"""Job kinds that pause instead of failing when their retry time is used up.

A disposal job deletes objects and then issues a certificate of their deletion. If it failed, a new job could not
certify the objects that were already deleted.
"""
_SPENT = re.compile(r"(.*); retrying for (\d{1,9}) min")
_MESSAGE_CHARACTERS_MAX = TEXT_CHARACTERS_MAX - 200
"""The maximum length of a stored error message. It leaves room to append the retry time or a hint."""

Position = tuple[int, int, bytes]
"""A job's progress: the index of its step, the amount of work done, and the cursor to resume from."""


def is_outage(error: DwError) -> bool:
    """Returns whether the error is a general outage, as opposed to a problem with one item of the job."""
    return error.retryable and (isinstance(error, NoSpace) or error.code.startswith(_OUTAGE_CODES))


def is_cluster_transition(kind: str) -> bool:
    """Returns whether jobs of this kind move the cluster from one state to another, as an upgrade does.

    For such jobs, giving up halfway is worse than retrying indefinitely.
    """
    return kind.startswith(_TRANSITION_KINDS)


def is_retrying(blocker: str) -> bool:
    """Returns whether a job's `blocker`, the text that says why it is waiting, reports a failed attempt."""
    return blocker.endswith("; retrying") or _SPENT.fullmatch(blocker) is not None


class RetryTime:
    """Measures how long a job has been failing without making progress. Times are monotonic seconds."""

    def __init__(self, blocker: str, position: Position, now: float, *, attempt_seconds_max: float) -> None:
        """Resumes from the retry time in `blocker`, the job's stored reason for waiting.

        One attempt adds at most `attempt_seconds_max` to the retry time.
        """
        spent = _SPENT.fullmatch(blocker)
        self._message, self.seconds = (spent[1], 60.0 * int(spent[2])) if spent else ("", 0.0)
        self._position, self._failed_at, self._attempt_seconds_max = position, now, attempt_seconds_max

    def record(self, error: DwError, position: Position, now: float) -> None:
        if self._has_progressed(position):
            self._position, self.seconds = position, 0.0
        elif not is_outage(error):
            self.seconds += min(now - self._failed_at, self._attempt_seconds_max)
        self._message, self._failed_at = " ".join(error.message.split())[:_MESSAGE_CHARACTERS_MAX], now

    @property
    def blocker(self) -> str:
        """The job's reason for waiting: the last error message, and the minutes spent retrying."""
        minutes = int(self.seconds // 60)
        return f"{self._message}; retrying" + (f" for {minutes} min" if minutes else "")

    def blocker_during_attempt(self, position: Position, now: float) -> str:
        """Returns the `blocker` text to store in the job's row while a retry is running.

        That text is the only stored record of the time spent retrying, so a progress report must not clear it. Returns
        "" if the job has recovered, or has been retrying for less than a minute.
        """
        has_recovered = self._has_progressed(position) or now - self._failed_at > 2 * self._attempt_seconds_max
        return "" if has_recovered or self.seconds < 60 else self.blocker

    def make_final_error(self) -> DwError:
        message = f"{self._message}; gave up after {int(self.seconds // 60):,} min without progress"
        return DwError(NO_PROGRESS, message, hint="fix the cause, and start the job again")

    def _has_progressed(self, position: Position) -> bool:
        (step, done, cursor), (failed_step, failed_done, failed_cursor) = position, self._position
        return (step, cursor) != (failed_step, failed_cursor) or done > failed_done
