"""Runs slices of restores for the jobs of other nodes.

A slice runs in a task of its own, because one object may take hours. The job's runner polls it, and a slice that is no
longer polled stops. A node stores nothing about a slice, so the runner can give it to another node at any time.

A slice that outlives its call or its job does no harm:
* a shard restores a version only once, and never one that a client has changed or deleted;
* its commands carry the runner's fencing token, which shards refuse once the job has a new runner;
* shards refuse every command of a restore that has closed its change tracker.
"""

import asyncio
from dataclasses import dataclass, field

import structlog

from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import JobId, job_name
from dwd.features.backup.pace import Pace
from dwd.features.backup.restore.core.projection import Machine
from dwd.features.backup.restore.history import read_restore_record
from dwd.features.backup.restore.item_loop import ItemLoop, RangeProgress
from dwd.features.backup.restore.peers import POLL_SECONDS, SliceOrder, SliceStatus, describe_machine
from dwd.features.backup.restore.slice_job import DelegatedJob
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.sources import Sources

_log = structlog.get_logger("dwd.dr")

UNPOLLED_SECONDS = 15.0
"""How long a node goes on with a slice, and keeps the backup open, after the last call."""


@dataclass(slots=True)
class _Run:
    order: SliceOrder
    task: asyncio.Task[DwError | None] = field(init=False)
    progress: RangeProgress = field(default_factory=RangeProgress)


@dataclass(slots=True)
class _Session:
    pace: Pace
    source: Source | None = None
    run: _Run | None = None
    expiry: asyncio.TimerHandle | None = None


class RestoreSliceServer:
    """Serves the calls of `RestorePeers`. The job's claim on the repository covers them."""

    def __init__(self, sources: Sources) -> None:
        self._sources, self._dr = sources, sources.dr
        self._sessions: dict[JobId, _Session] = {}

    async def probe(self, repo: str, backup: str) -> Machine:
        """Raises if this node cannot read the backup's manifest."""
        await (await self._sources.reader(repo)).manifest(backup)
        return describe_machine(self._dr)

    async def restore(self, order: SliceOrder, bytes_per_second: int) -> SliceStatus:
        """Raises LeaseLost, or what the slice has raised. A new order stops the job's previous one."""
        dr, job = self._dr, DelegatedJob(self._dr, order.fence, order.step_name)
        session = self._sessions.get(job.id)
        if session is None or session.run is None or session.run.order != order:
            await dr.meta.refresh_view(deadline=dr.deadline())  # for the lease, and for the restored settings
        job.require_lease()
        session = self._renew_session(job.id)
        session.pace.set_bandwidth(bytes_per_second)
        if (run := session.run) is None or run.order != order:
            _stop(session)
            run = _Run(order)
            run.task = dr.objects.tasks.spawn(self._run_slice(job, session, run), name="restore slice")
            session.run = run
        try:
            await asyncio.wait({run.task}, timeout=POLL_SECONDS)
        except asyncio.CancelledError:  # the runner has stopped waiting
            run.task.cancel()
            raise
        if run.task.cancelled():
            raise Unavailable("restore.slice_stopped", "this node has stopped its part of the restore")
        if run.task.done() and (error := run.task.result()):
            raise error
        return SliceStatus(progress=run.progress, is_done=run.task.done())

    def _renew_session(self, job: JobId) -> _Session:
        if (session := self._sessions.get(job)) is None:
            session = self._sessions[job] = _Session(Pace(self._dr, bytes_per_second=0, gives_way=False))
        if session.expiry:
            session.expiry.cancel()
        session.expiry = asyncio.get_running_loop().call_later(UNPOLLED_SECONDS, lambda: _stop(self._sessions.pop(job)))
        return session

    async def _run_slice(self, job: DelegatedJob, session: _Session, run: _Run) -> DwError | None:
        """Returns the error that ended the slice, because a task's exception would stop the node."""
        try:
            if session.source is None:
                arguments = {argument.name: argument.value for argument in job.require_lease().arguments}
                session.source = await self._sources.open(await read_restore_record(self._dr, job.id), arguments)
                _log.info("taking part in another node's restore", job=job_name(job.id))
            if names := run.order.names:
                async for progress in ItemLoop(job, session.source, self._sources.budget, session.pace).run(names):
                    run.progress = progress
                    job.require_lease()
        except DwError as error:
            return error
        except Exception as error:  # noqa: BLE001 - the runner repeats the slice, and fails the job if it meets that too
            _log.exception("restore slice failed unexpectedly", job=job_name(job.id))
            return DwError("job.unexpected", type(error).__name__)
        return None


def _stop(session: _Session) -> None:
    if session.run:
        session.run.task.cancel()
