"""Compares this node's history with the cluster's log of outages, and stores the result in the control Raft group."""

from collections.abc import Callable
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Unavailable
from dwd.base.ids import CONTROL_GROUP
from dwd.features.slo.core.outages import OutageLog, extend_log, remove_served_time
from dwd.features.slo.core.periods import month_at
from dwd.features.slo.core.slo_settings import TIME_ZONE
from dwd.features.slo.core.spans import count_seconds
from dwd.features.slo.core.uptime import SAMPLE_SECONDS, Uptime
from dwd.meta.client import MetaClient
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.records import Records
from dwd.runtime.worker import Progress

RECORD_NAME = "log"
ONGOING_SECONDS = 60
BUSY_SECONDS = 300
QUIET_SECONDS = 3_600
"""How often the leader extends the log: while it does not serve, in an active cluster, and in an idle one.

The last two bound the time that wrongly counts as downtime if all nodes lose their histories.
"""


def open_outage_log(meta: MetaClient, clock: Clock) -> Records[OutageLog]:
    return Records("slo.outages", OutageLog, meta=meta, clock=clock)


class OutageRecorder:
    """The worker "slo.outages". It runs on every node, and writes only if the log must change."""

    name = "slo.outages"
    idle_seconds = float(SAMPLE_SECONDS)
    quiet_seconds = 30.0

    def __init__(
        self, *, meta: MetaClient, clock: Clock, uptime: Callable[[], Uptime | None], is_quiet: Callable[[], bool]
    ) -> None:
        self._meta, self._uptime, self._is_quiet = meta, uptime, is_quiet
        self._records = open_outage_log(meta, clock)

    async def work(self) -> Progress:
        if (uptime := self._uptime()) is None or self._meta.view.topology_or_none() is None:
            return Progress.IDLE
        record = next(iter(self._records.read_local(self._meta.view)), None)
        old = record.value if record else None
        new = self._update_log(old, uptime)
        if new is not None and new != old and self._meta.freshness.is_fresh():
            # The next run tries again. After a failure, it would back off for longer than a gap awaits confirmation.
            with suppress(Conflict, Unavailable):
                await self._records.put(RECORD_NAME, new, expected=record.revision if record else ABSENT)
        return Progress.IDLE

    def _update_log(self, log: OutageLog | None, uptime: Uptime) -> OutageLog | None:
        is_leader, now = self._meta.leads(CONTROL_GROUP), uptime.last.unix_seconds
        if log is None:
            return OutageLog(since=now, until=now) if is_leader and uptime.is_serving else None
        log = remove_served_time(log, uptime.served)
        if not is_leader:
            return log
        extended = extend_log(log, uptime, is_alone=len(self._meta.view.topology().nodes) == 1)
        return extended if self._is_due(log, extended, is_serving=uptime.is_serving) else log

    def _is_due(self, log: OutageLog, extended: OutageLog, *, is_serving: bool) -> bool:
        zone, age = TIME_ZONE.effective_value(self._meta.view.topology()), extended.until - log.until
        if extended.unknown != log.unknown or month_at(extended.until, zone) != month_at(log.until, zone):
            return True
        if not is_serving:
            return age >= ONGOING_SECONDS
        return _sum_outages(extended) != _sum_outages(log) or age >= (
            QUIET_SECONDS if self._is_quiet() else BUSY_SECONDS
        )


def _sum_outages(log: OutageLog) -> int:
    return count_seconds((outage.start, outage.end) for outage in log.outages)
