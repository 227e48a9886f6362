"""Computes the cluster-wide gauges that the leader of the control Raft group reports from its local replica."""

from __future__ import annotations

import zlib
from collections.abc import Collection, Iterable
from contextlib import suppress

from dwd.api.admin.operators import get_operator_expiry_alarm
from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import job_name, stamp_ms
from dwd.features.alerting.signals import gauges
from dwd.features.alerting.signals.gauges import Values
from dwd.meta.client import MetaClient
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.job_rows import JobRow, JobState
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness, OperatorRow
from dwd.meta.jobs.core.retries import is_retrying
from dwd.meta.records import Records
from dwd.net.pki.renewal import WARN, Alarm
from dwd.objects.transfer.core.progress import decode_status
from dwd.objects.transfer.mirrors import Mirror

SAVED_AFTER_MS = 60_000
"""How long a job must make no progress before the stall is saved. Shorter stalls are not worth a write."""
_GRACE_STEP = 2
"""The step in which a CA rotation waits for operators. In its other steps, it waits for nodes and regions."""


def member_gauges(topology: Topology, now_ms: int) -> Values:
    maintenance, failed_over = (
        list_absences(topology, AbsenceKind.MAINTENANCE),
        list_absences(topology, AbsenceKind.FAILOVER),
    )
    for row in topology.nodes:
        member = {"member": row.name}
        yield gauges.MEMBER_DOWN, row.liveness is Liveness.DOWN, member
        yield gauges.MEMBER_IN_MAINTENANCE, row.node in maintenance and maintenance[row.node].is_active(now_ms), member
        yield gauges.MEMBER_FAILED_OVER, row.node in failed_over, member
    yield gauges.VERSIONS, len({row.version_newest for row in topology.nodes}), {}


def operator_gauges(rows: Iterable[OperatorRow], now_ms: int) -> Values:
    """Yields, for each operator, whether the renewal of their client certificate is overdue.

    Like `dwctl status`, it ignores certificates that expired long ago.
    """
    for row in rows:
        recent = now_ms - row.expires_unix_ms < WARN.total_seconds() * 1000
        yield (
            gauges.OPERATOR_OVERDUE,
            recent and get_operator_expiry_alarm(row, now_ms) is not Alarm.NONE,
            {"operator": row.name},
        )


def mirror_gauges(mirrors: Iterable[Mirror], now_ms: int) -> Values:
    for mirror in mirrors:
        labels = {"job_id": job_name(mirror.job.job)}
        if (lag_seconds := mirror.following.lag_seconds(now_ms)) is not None:
            yield gauges.MIRROR_LAG, lag_seconds, labels
        yield gauges.MIRROR_OVERDUE, mirror.measure_overdue_seconds(now_ms), labels
        yield gauges.MIRROR_FAILED, mirror.troubles, labels
        yield gauges.MIRROR_FOREIGN_WRITES, max(mirror.findings.foreign, int(bool(mirror.findings.overlap))), labels


@frozen
class SavedStalls:
    since: dict[str, int]
    """When each stall began, in Unix milliseconds, keyed by the job and its progress."""


class Stalls:
    """Measures how long each job has made no progress.

    A job's timestamp does not show this, because lease renewals also update the timestamp.

    `waiting` names the kinds of jobs that wait by design. Those count as stalled only while they are paused or failing.
    """

    def __init__(self, waiting: Collection[str], meta: MetaClient, clock: Clock) -> None:
        self._waiting, self._meta = waiting, meta
        self._records = Records("job.stalls", SavedStalls, meta=meta, clock=clock)
        self._since: dict[str, int] = {}

    def compute_job_gauges(self, live: Iterable[JobRow], now_ms: int) -> Values:
        before, self._since = self._since | self._read_saved_stalls(), {}
        for row in live:
            since_ms = now_ms
            if key := self._make_progress_key(row, before):
                since_ms = self._since[key] = before.get(key, stamp_ms(row.updated))
            yield gauges.JOB_STALLED, max(0, now_ms - since_ms) / 1000, {"job_id": job_name(row.job), "kind": row.kind}

    async def save(self, now_ms: int) -> None:
        """Stores the long stalls in the control group for the next leader. Raises whatever a proposal raises."""
        long_stalls = {key: since for key, since in self._since.items() if now_ms - since >= SAVED_AFTER_MS}
        if long_stalls != self._read_saved_stalls():
            await self._records.put("all", SavedStalls(since=long_stalls))

    def _make_progress_key(self, row: JobRow, stalled: Collection[str]) -> str:
        """Returns a key that changes with the job's progress, or an empty string while the job waits by design.

        `stalled` holds the keys of the jobs that were already stalled. Such a job stays stalled even if its stored
        state shows no failure, because each retry clears the last failure.
        """
        paused = row.state is JobState.PAUSED
        key = f"{row.job} {paused} {row.step} {row.done} {zlib.crc32(row.cursor)}"
        if paused or row.kind not in self._waiting:
            return key
        if row.kind == "authority.rotate":
            return key if row.step != _GRACE_STEP or is_retrying(row.blocker) else ""
        if row.kind == "bucket.mirror":
            with suppress(ValueError, KeyError, TypeError):  # the job fails on a cursor that cannot be read
                status = decode_status(row.cursor)
                last_sync = f"{row.job} in sync at {status.in_step_ms}"
                if status.tally.failed or last_sync in stalled:
                    return last_sync
        return key if is_retrying(row.blocker) or key in stalled else ""

    def _read_saved_stalls(self) -> dict[str, int]:
        return next((record.value.since for record in self._records.read_local(self._meta.view)), {})
