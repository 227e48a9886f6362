"""Accounts for each user's daily SQL queries and scanned bytes across all nodes.

Each daemon process writes its own record for each day to the control Raft group. The record is named "DAY/RUN", where
RUN identifies the process. It holds totals rather than increments, so writing it twice does no harm. A user's usage is
the sum over all records of the day.

Hazard: usage is saved only every SAVE_SECONDS. A node therefore sees other nodes' usage up to that much later, and a
crash loses the usage counted since the last save.
"""

import secrets
from collections import Counter, defaultdict
from dataclasses import dataclass
from datetime import UTC, datetime

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.units import DAY_MS
from dwd.meta.records import RecordBackend, RecordCopy, Records
from dwd.runtime.worker import Progress

KIND = "sql.usage"
SAVE_SECONDS = 10.0
DAYS_KEPT = 31
USERS_MAX = 2_000
OTHERS = "others"
"""The shared account for the users beyond the first USERS_MAX that a node sees in a day."""


@dataclass(slots=True, kw_only=True)
class Charge:
    queries: int = 0
    scanned_bytes: int = 0

    def add(self, other: Charge) -> None:
        self.queries += other.queries
        self.scanned_bytes += other.scanned_bytes


@frozen
class Charges:
    """The usage of each user on one day, as counted by one daemon process."""

    users: dict[str, Charge]


class Usage:
    """Tracks one node's SQL usage per user. Only changes are saved, so an idle node writes nothing."""

    name = "sql.usage"
    idle_seconds = SAVE_SECONDS

    def __init__(self, meta: RecordBackend, copy: RecordCopy, clock: Clock) -> None:
        self._records = Records(KIND, Charges, meta=meta, clock=clock)
        self._copy, self._clock = copy, clock
        self._run = secrets.token_hex(8)
        self._own: dict[str, Charges] = {}
        """The usage that this daemon process has counted, by day."""
        self._unsaved: set[str] = set()
        self._trimmed_on = ""
        self._summed: object = None
        self._elsewhere = Counter[str]()
        """The bytes that other daemon processes have charged to each user, computed from the records in `_summed`."""

    def charge(self, user: str, *, queries: int = 0, scanned_bytes: int = 0) -> None:
        day = self._format_day()
        users = self._own.setdefault(day, Charges(users={})).users
        users.setdefault(_choose_account(users, user), Charge()).add(
            Charge(queries=queries, scanned_bytes=scanned_bytes)
        )
        self._unsaved.add(day)

    def bytes_today(self, user: str) -> int:
        """Returns the bytes charged to the user today on all nodes.

        The usage on other nodes is read from this node's copy of the control group's state.
        """
        day = self._format_day()
        if (rows := self._copy.records(f"{KIND}/{day}/")) is not self._summed:
            self._summed, self._elsewhere = rows, Counter()
            for record in self._records.read_local(self._copy, f"{day}/"):
                if not self._is_own(record.name):
                    self._elsewhere.update({name: use.scanned_bytes for name, use in record.value.users.items()})
        users = self._own[day].users if day in self._own else {}
        return self._elsewhere[user] + users.get(_choose_account(users, user), Charge()).scanned_bytes

    async def report(self, days: int) -> dict[tuple[str, str], Charge]:
        """Returns the charges of the last `days` days, by day and user. Raises the errors of a control group read."""
        sums = defaultdict[tuple[str, str], Charge](Charge)
        for day in map(self._format_day, range(min(days, DAYS_KEPT))):
            saved = [record async for record in self._records.each(f"{day}/")]
            own = [self._own[day]] if day in self._own else []
            for charges in (*own, *(record.value for record in saved if not (own and self._is_own(record.name)))):
                for user, charge in charges.users.items():
                    sums[day, user].add(charge)
        return sums

    async def work(self) -> Progress:
        """Saves any new charges. After a save, removes expired usage records, at most once a day."""
        if not self._unsaved:
            return Progress.IDLE
        await self.save()
        today = self._format_day()
        if self._trimmed_on != today:
            oldest = self._format_day(DAYS_KEPT - 1)
            for name in [record.name async for record in self._records.each() if record.name < oldest]:
                await self._records.remove(name)
            self._own = {day: charges for day, charges in self._own.items() if day >= oldest}
            self._trimmed_on = today
        return Progress.IDLE

    async def save(self) -> None:
        """Saves the days that have changed. If a proposal fails, raises its error and retries that day next time."""
        for day in sorted(self._unsaved):
            self._unsaved.discard(day)
            try:
                await self._records.put(f"{day}/{self._run}", self._own[day])
            except BaseException:
                self._unsaved.add(day)
                raise

    def _is_own(self, name: str) -> bool:
        return name.endswith(self._run)

    def _format_day(self, days_ago: int = 0) -> str:
        return datetime.fromtimestamp((self._clock.unix_ms() - days_ago * DAY_MS) // 1000, UTC).date().isoformat()


def _choose_account(users: dict[str, Charge], user: str) -> str:
    return user if user in users or len(users) < USERS_MAX else OTHERS
