"""Rehearses a region failover: an unplanned one in a temporary federation, or a planned one in the real federation.

A simulated client writes throughout the drill. A simulated load balancer routes its writes to a healthy region.

Source: deploy/haproxy/regions.cfg for the health checks and their timing.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import product
from typing import Any

from dwd.base.clock import Clock
from dwd.base.errors import DwError, SafetyRefused, Unavailable
from dwd.base.units import KIB
from dwd.features.backup.context import DrContext
from dwd.features.drills.canaries import Canaries
from dwd.features.drills.core.spec import DrillSpec
from dwd.features.drills.drill_run import UNTOUCHED, DrillPlan, DrillRun
from dwd.features.drills.injections import Injection, injections, run_child
from dwd.features.drills.scenarios.probes import BUCKET, Probes
from dwd.features.drills.scratch.cluster import ScratchCluster
from dwd.features.drills.scratch.directory import DAEMON_BYTES
from dwd.objects.bodies import GivenBody
from dwd.regions.failover.context import FailoverContext
from dwd.regions.failover.core.health_matrix import Health
from dwd.runtime.concurrency import first_error

WRITE_SECONDS = 2.0
"""The client's timeout for one write."""
PAUSE_SECONDS = 0.1
CHECK_SECONDS = 2.0
"""Both the timeout of a health check and the pause before the next one."""
CHECKS_IN_A_ROW = 2
PROBES = ("/health/region", "/health/fallback")
"""The health check paths. The second is used only while the first fails in every region."""
SENT, UNSENT = 6, 3
_REGIONS = ("east", "west")
_FENCE = ("failover", "region", "east", "--to", "west", "--unplanned", "--reason", "drill")


class CutRegion:
    """The scenario that isolates a region of a temporary federation, fails it over, and fails it back."""

    async def outline(self, spec: DrillSpec) -> DrillPlan:
        """Returns the drill's plan, which leaves the real federation untouched."""
        del spec
        does = "in a scratch federation of 2 regions and a witness, one region is isolated, failed over and failed back"
        return DrillPlan(scope=(does, UNTOUCHED), scratch_bytes=3 * DAEMON_BYTES)

    async def play(self, drill: DrillRun, scratch: ScratchCluster) -> None:
        """Isolates one region of a scratch federation, and fails it over and back."""
        await drill.job.report(blocker="a scratch federation")
        await scratch.up("--regions", "east,west,witness", "--witness", "witness", "--nodes", "1")
        await scratch.dwctl("bucket", "create", BUCKET, region="east")
        east, west = (scratch.bucket(BUCKET, region=name) for name in _REGIONS)
        probes, in_west = Probes(drill, 32 * KIB), partial(scratch.dwctl, region="west")
        await probes.write(east, SENT)
        await drill.poll_until("replication", partial(probes.find_missing, west), lambda lost: not lost)
        await drill.note(f"{SENT} objects were written in the scratch region east and replicated to west")
        await scratch.run_dev_command("link", "cut", "east", "west", "--reset")
        unsent = await probes.write(east, UNSENT)
        await drill.note(f"the link between east and west was cut, and {UNSENT} more objects were written in east")
        await drill.poll_until(
            "east's report through the witness", partial(in_west, "region", "health"), _has_lag_report
        )
        balancer = Balancer(_REGIONS, scratch.check_health)

        async def write() -> str:
            region = balancer.choose()
            await (east if region == "east" else west).put("client", GivenBody(probes.body(0)))
            return region

        client = Client(drill.dr.clock, write)
        async with run_in_background(balancer.run(), client.run()):
            await drill.poll_until("a client write in east", partial(client.is_served_by, "east"))
            lost = await self._fail_over_east(drill, scratch, probes, unsent)
            await drill.poll_until("a client write in west", partial(client.is_served_by, "west"))
            await drill.note("the load balancer routed the client to west")
            await self._fail_back(drill, scratch, probes, len(lost))
            await drill.poll_until("a client write in east", partial(client.is_served_by, "east"))
            _record_client_rto(
                drill, client, "a client behind a load balancer that checks /health/region, until it was back in east"
            )
        await drill.note("east is serving its clients again")

    async def _fail_over_east(
        self, drill: DrillRun, scratch: ScratchCluster, probes: Probes, unsent: range
    ) -> list[int]:
        """Fails the region east over to west, and returns the numbers of the test objects that west lacks.

        East's processes are paused, so its clients cannot reach it either.
        """
        west, in_west = scratch.bucket(BUCKET, region="west"), partial(scratch.dwctl, region="west")
        drill.start_rto_clock()
        await scratch.run_dev_command("link", "cut", "east", "--reset")
        await scratch.run_dev_command("pause", "east")
        await drill.note("all links of east were cut, and it stopped responding to clients")
        await drill.poll_until("the failover", partial(in_west, *_FENCE, "--yes"))
        await probes.write(west)
        lost = await probes.find_missing(west)
        evidence = f"{SENT + UNSENT + 1 - len(lost)} objects read back in west, {len(lost)} missing"
        drill.check(
            "west accepts writes and is missing only the objects written in east after the link was cut",
            lost == list(unsent),
            evidence,
        )
        drill.record_rto(
            "from the outage until the other region served writes and reads, with no time allowed for a decision"
        )
        probes.record_rpo(lost, newest=unsent[-1])
        await drill.note("east was fenced, and west accepted a write")
        return lost

    async def _fail_back(self, drill: DrillRun, scratch: ScratchCluster, probes: Probes, lost: int) -> None:
        east, west = (scratch.bucket(BUCKET, region=name) for name in _REGIONS)
        in_west = partial(scratch.dwctl, region="west")
        await scratch.run_dev_command("resume", "east")
        await scratch.run_dev_command("link", "heal")
        await drill.note("the links were restored")
        record = (await in_west("failover", "history"))["failovers"][0]
        estimate, basis = record["changes_at_risk"], record["loss_basis"]
        evidence = f"{estimate} changes were reported at risk ({basis}); {lost} objects were missing"
        drill.check("the estimate warned of the loss", estimate > 0, evidence)
        await drill.poll_until("the failback", partial(in_west, "failover", "back", "east", "--yes"))
        await probes.verify_objects(west, "the missing objects reach west once east returns")
        await probes.write(east)
        await probes.verify_objects(east, "after the failback, east accepts writes and has every object")


class PlannedMove:
    """The scenario that performs a planned failover of a real region.

    It runs in the region that takes over, where it can observe writes.
    """

    def __init__(self, dr: DrContext, failover: FailoverContext) -> None:
        self._dr, self._failover = dr, failover

    async def outline(self, spec: DrillSpec) -> DrillPlan:
        """Returns the drill's plan. Raises SafetyRefused if the region is the local one."""
        matrix = await self._failover.read_health_matrix()
        own = matrix.federation.own.name
        if spec.region == own:
            raise SafetyRefused(
                "drill.own_region", f"{own} is the local region", hint="run the drill in the region that takes over"
            )
        for region in matrix.federation.charter.members():
            health, evidence = matrix.health(region)
            if health is not Health.HEALTHY or region.successor:
                message = f"region {region.name}: {'; '.join(evidence) or 'already failed over'}"
                raise SafetyRefused("drill.tolerance", message, hint="see `dwctl region health`")
        if not (await Canaries(self._dr).read_latest_page()).every_seconds:
            raise SafetyRefused("drill.no_canaries", "canaries are disabled", hint="run `dwctl drill canary on` first")
        plan, _ = await self._dr.jobs.plan("region.failover", {"region": spec.region, "to": own}, force=False)
        does = f"the REAL clients of {spec.region} are moved to {own} by a planned failover, then moved back"
        return DrillPlan(scope=(does, *plan.lines, f"during the failback, {own} pauses writes in the same way"))

    async def play(self, drill: DrillRun, scratch: ScratchCluster) -> None:
        """Fails a real region over and back, and measures the outage that a local client sees."""
        del scratch
        own, canaries = (await self._failover.read_health_matrix()).federation.own.name, Canaries(self._dr)

        async def write() -> str:
            await canaries.put(f"{self._dr.cluster}/client", b"")
            return own

        client = Client(self._dr.clock, write)
        async with run_in_background(client.run()):
            await self._fail_over_and_back(drill, own)
            await drill.poll_until(f"a client write in {own}", partial(client.is_served_by, own))
            _record_client_rto(
                drill, client, f"a client that stays in {own}; the clients of {drill.spec.region} were not measured"
            )

    async def _fail_over_and_back(self, drill: DrillRun, own: str) -> None:
        dr, job, region, canaries = self._dr, drill.job, drill.spec.region, Canaries(self._dr)
        injection = Injection(job=job.id, what=f"the clients of {region} are failed over", region=region)
        await injections(dr).put(drill.report.job, injection, fence=job.fence)
        await drill.note(f"a planned failover of the real region {region} to {own} was requested")
        drill.start_rto_clock()
        moved = await run_child(dr, job, "region.failover", {"region": region, "to": own, "reason": "drill"})
        await drill.note(moved.result)
        await canaries.write(notes := await canaries.read_latest_page())
        drill.check("the other region accepts writes", True, f"{own} acknowledged canary {notes.count}")
        drill.record_rto("from the request until the switch took effect and a canary was acknowledged")
        drill.record_rpo(
            0, "the failover switches only when the source reports no unsent changes; objects were not compared"
        )
        back = await run_child(dr, job, "region.failback", {"region": region, "reason": "drill"})
        home = not (await self._failover.read_config()).region_by_name(region).successor
        drill.check("the region is serving its clients again", home, back.result)
        await drill.note(f"{region} was failed back")


def _record_client_rto(drill: DrillRun, client: Client, who: str) -> None:
    counts = f"{client.failures} of {client.writes} writes failed"
    drill.record_client_rto(client.gap_seconds, f"the longest time without an acknowledged write for {who}; {counts}")


def _has_lag_report(health: Any) -> bool:
    """Returns whether west has received east's report that west is unreachable and lags behind."""
    observations = (
        entry for region in health["regions"] if region["name"] == "west" for entry in region["observations"]
    )
    return any(
        entry["by"] == "east" and entry["round_trip_seconds"] is None and entry["lag_seconds"] for entry in observations
    )


class Client:
    """Simulates a client that writes continuously. `write` returns the accepting region or raises DwError."""

    def __init__(self, clock: Clock, write: Callable[[], Awaitable[str]]) -> None:
        self._clock, self._write = clock, write
        self._served_at, self._gap_seconds = clock.monotonic(), 0.0
        self.writes = self.failures = 0
        self._region = ""

    @property
    def gap_seconds(self) -> float:
        """The longest time without an acknowledged write, including any current outage."""
        return round(max(self._gap_seconds, self._clock.monotonic() - self._served_at), 3)

    async def is_served_by(self, region: str) -> bool:
        """Returns whether `region` accepted the most recently completed write."""
        return self._region == region

    async def run(self) -> None:
        """Writes until it is cancelled."""
        while True:
            try:
                async with asyncio.timeout(WRITE_SECONDS):
                    self._region = await self._write()
                self._gap_seconds, self._served_at = self.gap_seconds, self._clock.monotonic()
            except DwError, TimeoutError:
                self._region, self.failures = "", self.failures + 1
            self.writes += 1
            await asyncio.sleep(PAUSE_SECONDS)


class Balancer:
    """Simulates a load balancer that routes to the first healthy region in `regions`.

    `passes(region, probe)` returns whether the health check at the path `probe` succeeds. It may raise DwError.
    """

    def __init__(self, regions: Sequence[str], passes: Callable[[str, str], Awaitable[bool]]) -> None:
        self._passes = passes
        self._is_up = dict.fromkeys(product(PROBES, regions), True)

    def choose(self) -> str:
        """Returns the first region that passes its health checks. Raises Unavailable."""
        for (_, region), is_up in self._is_up.items():
            if is_up:
                return region
        raise Unavailable("drill.no_region", "no region passes its health checks")

    async def run(self) -> None:
        """Runs the health checks until it is cancelled."""
        async with asyncio.TaskGroup() as tasks:
            for probe, region in self._is_up:
                _ = tasks.create_task(self._check(probe, region))

    async def _check(self, probe: str, region: str) -> None:
        contrary = 0
        while True:
            passed = False
            with suppress(DwError, TimeoutError):
                async with asyncio.timeout(CHECK_SECONDS):
                    passed = await self._passes(region, probe)
            contrary = 0 if passed == self._is_up[probe, region] else contrary + 1
            if contrary == CHECKS_IN_A_ROW:
                self._is_up[probe, region], contrary = passed, 0
            await asyncio.sleep(CHECK_SECONDS)


@asynccontextmanager
async def run_in_background(*works: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    """Runs the coroutines in the background, and cancels them when the block ends. Raises the first error."""
    try:
        async with asyncio.TaskGroup() as tasks:
            started = [tasks.create_task(work) for work in works]
            yield
            for task in started:
                task.cancel()
    except ExceptionGroup as group:
        raise first_error(group) from group
