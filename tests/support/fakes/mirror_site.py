"""An outward mirror between two buckets in memory, whose node can be stopped and started."""

import asyncio
from contextlib import suppress
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

from dwd.base.ids import JobId
from dwd.meta.core.control.job_rows import JobState, arguments_of
from dwd.meta.core.control.records.commands import RecordRow, RecordsAnswer
from dwd.meta.core.fencing import Fence
from dwd.meta.jobs.kinds import JobPlan, LeaseLost
from dwd.objects.transfer.contents import Verdicts
from dwd.objects.transfer.core.progress import SweepProgress, decode_status
from dwd.objects.transfer.core.target_history import TargetHistory
from dwd.objects.transfer.differences import list_differences
from dwd.objects.transfer.import_job import ImportKind
from dwd.objects.transfer.mirror_job import MirrorKind
from dwd.objects.transfer.mirror_records import MirrorRecords, read_local_findings
from dwd.objects.transfer.mirror_spec import NAME, read_spec
from dwd.objects.transfer.mirror_sweep import MirrorSweep
from dwd.objects.transfer.mirrors import Mirror
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.solo_job import SoloJob, carry_out
from tests.support.fakes.two_sides import TwoSides, fill

PAIR = {"remote": "aws", "there": "src", "here": "dst"}


class Rested(Exception):
    """The mirror has done the passes that the test asked for."""


class RecordMeta:
    """The part of `MetaClient` that stores records. It is also its own view."""

    def __init__(self):
        self.rows, self.live, self.view = {}, [], self
        self.state, self.active_version, self.created = JobState.RUNNING, 23, 0

    async def control(self, command, *, deadline, fence=None):
        existed = self.rows.pop(command.path, None) is not None
        if command.body:
            self.rows[command.path] = RecordRow(path=command.path, revision=1, body=command.body)
        return SimpleNamespace(index=1, existed=existed)

    async def read(self, query, *, deadline):
        return RecordsAnswer(records=self.records(query.prefix), more=False)

    def records(self, prefix):
        return tuple(row for path, row in sorted(self.rows.items()) if path.startswith(prefix))

    def live_jobs(self):
        return [
            SimpleNamespace(
                job=job.id,
                kind=NAME,
                created=self.created,
                plan=job.plan,
                cursor=job.cursor,
                state=self.state,
                arguments=arguments_of(job.arguments),
            )
            for job in self.live
        ]

    def version(self, _group):
        return self.active_version


def create_kind(sides, guard=None):
    return MirrorKind(sides, MirrorRecords(RecordMeta(), sides.clock), guard)


async def prune(source, target):
    """Runs the deletions of a mirror that may delete all that the target holds, and returns its progress."""
    arguments = {**PAIR, "every": "10", "delete": "yes"}
    history = TargetHistory(accepted_ms=2**62)
    ledger = Mock(load_history=AsyncMock(return_value=history), finish_page=AsyncMock(), encode_cursor=lambda _: b"")
    ledger.tally, ledger.uploads, ledger.verdicts = SweepProgress(), {}, Verdicts()
    ledger.find_objection = AsyncMock(return_value="")
    job = SoloJob(JobPlan(steps=("follow",)), arguments)
    sweep = MirrorSweep(job, (source, target), read_spec(arguments), ledger=ledger, rate=None)
    await sweep.prune()
    return sweep.tally


async def list_all(kind, arguments, job=1):
    """Returns every page of a job's differences."""
    found, token = [], ""
    while True:
        page, token = await list_differences(await kind.compare(arguments, JobId(job)), token)
        found += page
        if not token:
            return found


class MirrorSite:
    """Mirrors `source` to `target`. The target's clock is `skew_seconds` ahead."""

    def __init__(self, *, skew_seconds=0, **arguments):
        self.clock, self.target_clock = ManualClock(), ManualClock()
        self.clock.advance(3_600)
        self.target_clock.advance(3_600 + skew_seconds)
        self.sides, self.meta = TwoSides(self.clock), RecordMeta()
        self.sides.theirs._clock = self.sides.far._clock = self.target_clock
        self.source, self.target = self.sides.near, self.sides.far
        self.records = MirrorRecords(self.meta, self.clock)
        self.kind = MirrorKind(self.sides, self.records)
        self.arguments = {**PAIR, "outward": "yes", "every": "10", **arguments}
        if self.arguments["outward"] == "no":
            self.source, self.target = self.target, self.source
        self.job, self.is_paused = None, False
        self.start_job(1)

    def start_job(self, number, cursor=b""):
        self.job = SoloJob(JobPlan(steps=("follow",)), self.arguments, cursor=cursor)
        self.job.id, self.job.fence = JobId(number), Fence(job=JobId(number), epoch=1)
        self.meta.live = [self.job]

    def restart(self):
        """Gives the job a new lease, as after a crash or `dwctl job resume`."""
        self.start_job(self.job.id, self.job.cursor)

    def advance(self, seconds=5):
        self.clock.advance(seconds)
        self.target_clock.advance(seconds)

    async def write(self, bucket, objects, **more):
        self.advance()
        await fill(bucket, objects, **more)
        self.advance()

    async def delete(self, bucket, *keys):
        await bucket.delete([await bucket.find(key) for key in keys])

    async def run(self, *between):
        """Runs one pass, and another after each of the coroutine functions `between`. A pause ends it early."""
        steps, started_ms = list(between), self.clock.unix_ms()

        async def wait(seconds):
            nonlocal started_ms
            status = decode_status(self.job.cursor)
            if status.next_ms > self.clock.unix_ms() and status.began_ms >= started_ms:
                if not steps:
                    raise Rested
                await steps.pop(0)()
                started_ms = status.next_ms
            self.advance(seconds)

        self.advance(1)
        self.job.wait = wait
        with suppress(Rested, LeaseLost):
            await self.kind.run(self.job)
        self.is_paused = bool(self.job.proposed)

    async def follow(self, *steps, seconds=1):
        """Awaits each of the coroutine functions `steps` when the mirror rests, and lets `seconds` pass after each."""
        left = list(steps)

        async def wait(_seconds):
            if asyncio.current_task() is not main or not decode_status(self.job.cursor).next_ms:
                return
            if not left:
                raise Rested
            await left.pop(0)()
            self.advance(seconds)

        main, self.job.wait = asyncio.current_task(), wait
        with suppress(Rested):
            await self.kind.run(self.job)

    async def bring_back(self, **more):
        kind = ImportKind(self.sides, self.records)
        return (await carry_out(kind, {**PAIR, "foreign_writes": "yes", **more})).result

    async def differences(self):
        return {entry.key: entry.kind for entry in await list_all(self.kind, self.arguments, self.job.id)}

    def status(self):
        row = SimpleNamespace(
            job=self.job.id, state=JobState.PAUSED if self.is_paused else JobState.RUNNING, blocker=""
        )
        findings = read_local_findings(self.meta, self.job.id)
        return Mirror(
            job=row, spec=read_spec(self.arguments), following=decode_status(self.job.cursor), findings=findings
        )
