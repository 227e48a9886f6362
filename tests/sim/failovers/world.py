"""One run: an operator fails regions over and back under clients, and a fault strikes in a step of each job."""

import asyncio
import contextvars
import tempfile
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from itertools import count
from pathlib import Path
from unittest.mock import AsyncMock, patch

from dwd.base.errors import DwError, InvariantViolation
from dwd.base.ids import JobId, job_name
from dwd.base.regions import FederationConfig, RegionState
from dwd.base.replication import REPLICATION, Consistency, Replication, encode_replication
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.job_rows import JobRow, JobState, JobWish
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.objects.bodies import GivenBody
from dwd.objects.core.chunker import Chunker
from dwd.objects.documents import store_document
from dwd.objects.values import ObjectHeaders
from dwd.regions.failover.core.reports import CLOCKS_APART_MS
from dwd.regions.failover.core.transitions import AUTOMATIC_SECONDS_MIN, find_failover
from dwd.regions.settings import WHEN_CUT_OFF, WhenCutOff
from tests.history.record import Outcome, Verb
from tests.history.verdict import judge
from tests.sim.failovers.promises import Promises
from tests.sim.failovers.site import JobSite
from tests.sim.regions import checkers
from tests.sim.regions.clients import pick
from tests.sim.regions.links import LATE_SECONDS_MAX, Wan
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.report import Report
from tests.sim.regions.site import BLOCK_BYTES
from tests.sim.regions.world import MEMORY, SECONDS, SHARDS, NumberedTask, all_regions
from tests.sim.strong.clients import KEYS, Clients
from tests.support.fakes.regions import BUCKET, USER
from tests.support.fakes.virtual_time import SeededRng, run_mortally

TOPOLOGIES = (("eu", "us"), ("eu", "us", "ap"), ("eu", "us", "witness"), ("eu", "us", "ap", "witness"))
LOCAL = "local"
"""The bucket at the default consistency. `BUCKET` is at `quorum`."""
ROUND_SECONDS = 7.0
"""`seconds` buys one round of failover and failback for each of these."""
JOB_SECONDS, PATIENCE_SECONDS = 90, 400
VERIFY = "verify"


def run(seed: int, *, seconds: float = SECONDS, tell: Callable[[str], None] | None = None) -> Report:
    report = Report(tell=tell)
    with (
        tempfile.TemporaryDirectory(prefix="dwd-failovers-", dir=MEMORY if MEMORY.is_dir() else None) as root,
        patch("dwd.objects.upload.Chunker", partial(Chunker, BLOCK_BYTES)),
        patch("dwd.objects.upload.WHOLE_BYTES_MAX", BLOCK_BYTES),
        patch("dwd.node.regions.webhooks"),
        # Readiness only words the plans, and needs devices.
        patch("dwd.regions.failover.readiness.ReadinessMonitor.describe", AsyncMock(return_value=[])),
    ):
        run_mortally(_live(Wan(SeededRng(seed), report), Path(root), seed, max(1, round(seconds / ROUND_SECONDS))))
    return report


async def _live(wan: Wan, root: Path, seed: int, rounds: int) -> None:
    asyncio.get_running_loop().set_task_factory(partial(NumberedTask, []))
    world = _World(wan, root, seed)
    try:
        await world.federate()
        for phase in (*[world.fail_over_and_back] * rounds, world.finish):
            if not wan.report.checker:
                await phase()
    finally:
        for site in world.sites:
            site.crash()


class _World:
    """Seeds take the topologies in turn. Two of three reject writes when cut off, and one of five fails over alone."""

    def __init__(self, wan: Wan, root: Path, seed: int) -> None:
        self._wan, self._rng, self._report = wan, wan.rng, wan.report
        regions = tuple(one for one in all_regions() if one.name in TOPOLOGIES[seed % len(TOPOLOGIES)])
        self.sites = [JobSite(one, SHARDS[one.name], root / one.name, wan) for one in regions]
        self._storing = [site for site in self.sites if not site.region.witness]
        config = FederationConfig(identity=regions[0].cluster, revision=1, regions=regions)
        if not seed % 5 and len(regions) > 2:
            config = replace(config, auto_failover_seconds=AUTOMATIC_SECONDS_MIN)
        self._policy = WhenCutOff.REFUSE_WRITES if seed % 3 else WhenCutOff.DIVERT
        self._promises = Promises(wan.report, self.sites, config)
        self._nemesis, self._clients, self._numbers = Nemesis(wan, self.sites), Clients(wan.rng), count()
        self._traffic: asyncio.Task[None] | None = None
        self._on_applied: Callable[[], None] = lambda: None

    async def federate(self) -> None:
        first, charter = self.sites[0], encode_charter(self._promises.config)
        for site in self.sites:
            await site.initialise()
            await site.meta.control(SetSetting(name=WHEN_CUT_OFF.name, value=self._policy.value), deadline=site.soon())
            site.clock.skew_ms = self._rng.below(CLOCKS_APART_MS) - CLOCKS_APART_MS // 2
            site.on_applied = self._applied
        for bucket in (LOCAL, BUCKET):
            await first.objects.create_bucket(USER, bucket, deadline=first.soon())
        quorum = encode_replication(Replication(consistency=Consistency.QUORUM))
        await store_document(first.context, BUCKET, REPLICATION, quorum, deadline=first.soon())
        for site in self.sites:
            await site.parts.paxos.learn(charter, deadline=site.soon())
        await self._until("all regions know the quorum bucket", self._knows_quorum_bucket)
        self._traffic = asyncio.get_running_loop().create_task(self._make_traffic())

    async def fail_over_and_back(self) -> None:
        source = pick(self._rng, self._storing)
        target = pick(self._rng, [site for site in self._storing if site is not source])
        arguments = {"region": source.name, "to": target.name}
        if self._rng.below(2):
            await self._run_job(pick(self._rng, self._storing), "region.failover", arguments, (source, target))
        else:
            await self._fence(source, target)
        await self._recover()
        if successor := self._promises.config.region_by_name(source.name).successor:
            stand_in = next(site for site in self.sites if site.region.number == successor)
            runner = pick(self._rng, self._storing)
            await self._run_job(runner, "region.failback", {"region": source.name}, (stand_in, source))
            await self._recover()

    async def finish(self) -> None:
        """Without faults, every region gets its clients back and serves every write."""
        assert self._traffic is not None
        self._traffic.cancel()
        for site in self._storing:
            if self._promises.config.region_by_name(site.name).successor:
                row = await self._run_job(site, "region.failback", {"region": site.name}, ())
                if row is None or row.state is not JobState.DONE:
                    self._report.fail("progress", f"{site.name} cannot fail back: {row and row.error}")
        await asyncio.sleep(2 * LATE_SECONDS_MAX)
        await self._until("the regions are alike", lambda: not any(checkers.convergence(self._storing)))
        self._promises.check_all_arrived()
        for site in self._storing:
            for key in KEYS:
                if (read := await self._clients.act(site, Verb.GET, key)).outcome is not Outcome.OK:
                    self._report.fail("serving", str(read))
        if not (verdict := judge(self._clients.history)).good:
            self._report.fail("linearizable", str(verdict))

    async def _fence(self, source: JobSite, target: JobSite) -> None:
        """The source is dead, or cut off with its clients, or only thought to be lost."""
        pick(self._rng, [self._crash, self._nemesis.isolate, self._nemesis.isolate, self._nemesis.cut])(source, target)
        await asyncio.sleep(self._rng.uniform(0, 10))
        epoch = self._promises.config.region_by_name(source.name).epoch
        row = await self._run_job(target, "region.fence", {"region": source.name, "to": target.name}, (source, target))
        if row is not None and "rejects writes, as configured" in row.result:
            self._promises.silence(replace(source.region, epoch=epoch + 1))
        await asyncio.sleep(self._rng.uniform(2, 8))

    async def _run_job(
        self, runner: JobSite, kind: str, arguments: dict[str, str], victims: tuple[JobSite, ...]
    ) -> JobRow | None:
        """Returns the job's row when it has ended, or None if it was refused or needs the faults to end first."""
        force = kind == "region.fence" and len(self.sites) == 2
        try:
            job, _ = await runner.jobs.start(kind, arguments, force=force, asked_by="ann", deadline=runner.soon())
        except InvariantViolation:
            raise
        except DwError as error:
            self._report.note(runner.name, kind, error.code)
            return None
        if victims:
            self._aim(runner, job, victims)
        try:
            for _ in range(JOB_SECONDS):
                await asyncio.sleep(1)
                if runner.up and not runner.jobs.live():
                    self._on_applied = lambda: None
                    return await self._read_outcome(runner, job)
            return None
        finally:
            self._on_applied = lambda: None

    async def _read_outcome(self, runner: JobSite, job: JobId) -> JobRow:
        row = await runner.jobs.get(job, deadline=runner.soon())
        self._report.note(runner.name, row.kind, row.state.name, detail=row.result or row.error)
        if row.state is JobState.DONE and not find_failover(self._promises.config, f"{runner.name}/{job_name(job)}"):
            self._report.fail("false-done", f"{row.kind} is done, but the config has no record of it")
        return row

    def _aim(self, runner: JobSite, job: JobId, victims: tuple[JobSite, ...]) -> None:
        """Strikes at one of the first commands that any region applies while the job is in a drawn step."""
        (row,) = runner.jobs.live()
        names = (*row.plan.steps, VERIFY)
        step, commands = self._rng.below(len(names)), count(self._rng.below(8), -1)

        def strike() -> None:
            fault = pick(self._rng, [self._restart, self._restart, self._part, self._part, self._slow, cancel])
            self._report.note(runner.name, "struck", f"{row.kind} in {names[step]}")
            fault(pick(self._rng, [runner, *victims]), pick(self._rng, self.sites))

        def cancel(_one: JobSite, _other: JobSite) -> None:
            runner.spawn(self._attempt(runner.jobs.ask(job, JobWish.CANCEL, deadline=runner.soon())))

        def watch() -> None:
            live = runner.jobs.live()
            if live and live[0].state is JobState.RUNNING and live[0].step >= step and next(commands) <= 0:
                self._on_applied = lambda: None
                asyncio.get_running_loop().call_soon(strike, context=contextvars.Context())

        self._on_applied = watch
        if not self._rng.below(2):
            self._nemesis.storm(runner, runner)

    def _crash(self, one: JobSite, _other: JobSite) -> None:
        one.crash()

    def _restart(self, one: JobSite, _other: JobSite) -> None:
        if one.up:
            one.crash()
            asyncio.get_running_loop().call_later(self._rng.uniform(0, 6), self._start, one)

    def _start(self, site: JobSite) -> None:
        if not site.up:
            site.start()

    def _part(self, one: JobSite, other: JobSite) -> None:
        """Breaks more links for a while, which is sometimes longer than a planned failover may keep a region closed."""
        before = dict(self._wan.weather)
        pick(self._rng, [self._nemesis.cut, self._nemesis.one_way, self._nemesis.isolate])(one, other)
        broken = [link for link, weather in self._wan.weather.items() if weather != before.get(link)]

        def mend() -> None:
            for link in broken:
                self._wan.weather.pop(link, None)

        asyncio.get_running_loop().call_later(pick(self._rng, [2, 5, 20, 70]), mend)

    def _slow(self, one: JobSite, other: JobSite) -> None:
        self._nemesis.storm(one, other)

    async def _recover(self) -> None:
        def is_calm() -> bool:
            for site in self.sites:
                self._start(site)
            views = [site.meta.view.federation() for site in self.sites]
            is_open = all(region.state is RegionState.ACTIVE for region in self._promises.config.regions)
            is_known = all(view and view.charter == self._promises.config for view in views)
            return is_open and is_known and not any(site.jobs.live() for site in self.sites)

        self._wan.weather.clear()
        await self._until("the jobs end, and all regions are open and know it", is_calm)
        await asyncio.sleep(self._rng.uniform(2, 6))

    async def _until(self, what: str, holds: Callable[[], bool]) -> None:
        for _ in range(PATIENCE_SECONDS):
            if self._report.checker or holds():
                return
            await asyncio.sleep(1)
        states = {region.name: region.state.name for region in self._promises.config.regions}
        jobs = [(site.name, row.kind, row.state.name, row.blocker) for site in self.sites for row in site.jobs.live()]
        self._report.fail("progress", f"waited in vain until {what}: {states} {jobs}")

    def _knows_quorum_bucket(self) -> bool:
        return all(site.meta.view.replication(BUCKET).consistency is Consistency.QUORUM for site in self._storing)

    def _applied(self, site: JobSite, command: object) -> None:
        self._promises.applied(site, command)
        self._on_applied()

    async def _make_traffic(self) -> None:
        """Clients ignore the load balancer, so that closed regions get requests too."""
        while True:
            await asyncio.sleep(self._rng.uniform(0, 1.2 / len(self._storing)))
            if not (site := pick(self._rng, self._storing)).up:
                continue
            if self._rng.below(3):
                site.spawn(self._attempt(self._put_once(site, pick(self._rng, [LOCAL, LOCAL, LOCAL, BUCKET]))))
            else:
                verb = pick(self._rng, [Verb.PUT, Verb.PUT, Verb.GET, Verb.GET, Verb.GET, Verb.DELETE])
                site.spawn(self._clients.act(site, verb, pick(self._rng, KEYS[:2]), plain=True))

    async def _put_once(self, site: JobSite, bucket: str) -> None:
        key, body = f"{site.name}/{next(self._numbers)}", self._rng.token_bytes(pick(self._rng, [8, 8, 8, 300]))
        await site.objects.put(USER, bucket, key, GivenBody(body), headers=ObjectHeaders(), deadline=site.soon())
        self._promises.written(site, key, at_quorum=bucket == BUCKET)

    async def _attempt(self, work: Awaitable[object]) -> None:
        try:
            await work
        except InvariantViolation:
            raise
        except DwError as error:
            self._report.note("client", "refused", error.code)
