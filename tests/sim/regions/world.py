"""One run: three regions that store and a witness, from their first objects through faults to the last tombstone."""

import asyncio
import tempfile
from collections.abc import Awaitable, Callable, Iterable
from functools import cache, partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, patch

from dwd.base.errors import DwError
from dwd.base.ids import ClusterId, RegionId
from dwd.base.regions import FederationConfig, Region
from dwd.base.replication import REPLICATION, Replication, RpoGuard, Strategy, encode_replication
from dwd.base.units import DAY_MS
from dwd.base.versions import Versioning
from dwd.meta.core.control.documents import OBJECT_LOCK
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.meta.core.shard.replication.conflict_commands import Keep
from dwd.net.pki.authority import create_authority
from dwd.objects.core.chunker import Chunker
from dwd.objects.documents import store_document
from dwd.objects.notifications.webhook import HttpPoster
from dwd.regions.replication.anti_entropy import AntiEntropy
from dwd.runtime.worker import Progress
from tests.sim.regions import checkers, reshaping
from tests.sim.regions.clients import KEYS, LOCKED, PLAIN, Clients, pick
from tests.sim.regions.decisions import merge_hook, open_cases
from tests.sim.regions.history import History
from tests.sim.regions.links import LATE_SECONDS_MAX, Wan
from tests.sim.regions.nemesis import Nemesis, leap
from tests.sim.regions.old_disks import OldDisks
from tests.sim.regions.races import Races
from tests.sim.regions.report import Report
from tests.sim.regions.settle import collect_garbage, settle
from tests.sim.regions.site import BLOCK_BYTES, Site
from tests.support.fakes.regions import USER
from tests.support.fakes.virtual_time import SeededRng, VirtualClock, run_mortally

SECONDS = 20.0
SHARDS = {"eu": (b"",), "us": (b"", b"plain\0c"), "ap": (b"",), "witness": (b"",)}
STRATEGIES = (*Strategy, Strategy.PRIORITY, Strategy.PRIORITY)
"""Seeds take them in turn. Priorities have the most ways to go wrong."""
RPO_SECONDS = 3
REQUEST_SECONDS = 20
LAST_WRITE = "last"
OLD_DISKS_EVERY = 3
RACES_EVERY = 4
WEEKS_MAX = 6
"""Conflict records go after a week and leave tombstones, which go a week after all regions have them."""
MEMORY = Path("/dev/shm")


def run(seed: int, *, seconds: float = SECONDS, tell: Callable[[str], None] | None = None) -> Report:
    """Runs `seconds` of faults. Blocks and pages are made small, so that little data meets their limits."""
    report, rng = Report(tell=tell), SeededRng(seed)
    with (
        tempfile.TemporaryDirectory(prefix="dwd-regions-", dir=MEMORY if MEMORY.is_dir() else None) as root,
        patch("dwd.objects.upload.Chunker", partial(Chunker, BLOCK_BYTES)),
        patch("dwd.objects.upload.WHOLE_BYTES_MAX", BLOCK_BYTES),
        patch("dwd.meta.core.shard.replication.feed.BLOCK_BYTES", BLOCK_BYTES),
        patch("dwd.meta.core.shard.replication.queries.PARCEL_BLOCKS_MAX", 2),
        patch("dwd.meta.core.shard.replication.read.STEP_ROWS", 5),
        patch("dwd.meta.core.shard.replication.bucket_setup.STEP_ROWS", 3),
        patch("dwd.meta.core.control.replication.accounts.PAGE_ACCOUNTS", 2),
        patch("dwd.regions.replication.sender.QUIET_SECONDS", 1.0),
        patch("dwd.node.regions.webhooks"),
        patch.object(HttpPoster, "ask", staticmethod(partial(merge_hook, rng))),
        # In every other run nothing mends what the feeds get wrong.
        patch.object(AntiEntropy, "work", AsyncMock(return_value=Progress.IDLE) if seed % 2 else AntiEntropy.work),
    ):
        run_mortally(_live(Wan(rng, report), Path(root), seconds, seed))
    return report


async def _live(wan: Wan, root: Path, seconds: float, seed: int) -> None:
    asyncio.get_running_loop().set_task_factory(partial(NumberedTask, []))
    world = _World(wan, root, seed)
    try:
        await world.federate()
        with reshaping.reshaped([site for site in world.sites if not site.region.witness], seed):
            await world.suffer(seconds)
        phases: list[Callable[[], Awaitable[None]]] = [world.recover, world.grow_old]
        if seed % OLD_DISKS_EVERY == 1:
            phases[1:] = [world.copy_disks, world.recover, world.delete_last_write, world.grow_old]
            phases += [world.put_disks_back, world.recover]
        if seed % RACES_EVERY == 2:
            phases += [partial(world.race, fences=False), partial(world.race, fences=True)]
        for phase in phases:
            if not wan.report.checker:
                await phase()
    except DwError:
        if not wan.report.checker:  # after a finding, such as a failed merge, any request may fail
            raise
    finally:
        for site in world.sites:
            site.crash()


class _World:
    """The phases of a run."""

    def __init__(self, wan: Wan, root: Path, seed: int) -> None:
        self._strategy = STRATEGIES[seed % len(STRATEGIES)]
        self._guarded = seed % 3 == 2
        self._wan, self._rng, self._report = wan, wan.rng, wan.report
        self.sites = [Site(region, SHARDS[region.name], root / region.name, wan) for region in all_regions()]
        self._storing = [site for site in self.sites if not site.region.witness]
        self._history = History(wan.report)
        self._clients = Clients(wan.rng, self._history, narrow=not seed % 3)
        self._old_disks: OldDisks | None = None
        self._races = Races(wan, self.sites, self._clients)

    async def federate(self) -> None:
        """The first region has buckets and objects before it becomes one."""
        for site in self.sites:
            await site.initialise()
            site.on_applied = self._history.applied
        first = self.sites[0]
        for bucket in KEYS:
            await first.objects.create_bucket(USER, bucket, deadline=first.soon())
        await first.objects.set_versioning(USER, LOCKED, Versioning.ENABLED, deadline=first.soon())
        await first.objects.set_document(USER, LOCKED, OBJECT_LOCK, b"enabled", deadline=first.soon())
        for _ in range(self._rng.below(20)):
            await self._clients.act(first)
        for bucket in [row.name for row in first.meta.view.buckets()]:
            settings = Replication(strategy=self._strategy)
            if bucket == LOCKED and self._guarded:
                settings = Replication(rpo_seconds=RPO_SECONDS, rpo_guard=RpoGuard.REFUSE)
            await store_document(
                first.context, bucket, REPLICATION, encode_replication(settings), deadline=first.soon()
            )
        charter = encode_charter(FederationConfig(identity=first.region.cluster, revision=1, regions=all_regions()))
        for site in self.sites:
            await site.parts.paxos.learn(charter, deadline=site.soon())

    async def suffer(self, seconds: float) -> None:
        """Faults begin before the other regions have heard of the buckets."""
        loop, nemesis = asyncio.get_running_loop(), Nemesis(self._wan, self.sites)
        end = loop.time() + seconds
        nemesis.strike()
        while loop.time() < end and not self._report.checker:
            if not self._rng.below(12):
                nemesis.strike()
            if (site := pick(self._rng, self._storing)).up:
                site.spawn(self._clients.act(site))
                if not self._rng.below(12):
                    self._clients.quarrel([one for one in self._storing if one.up])
                if not self._rng.below(12):
                    self._clients.contend([one for one in self._storing if one.up])
            await asyncio.sleep(self._rng.uniform(0, 0.2))

    async def copy_disks(self) -> None:
        """Shards are not split or merged meanwhile, since nobody would finish that on the old disks."""
        await self.suffer(SECONDS / 5)
        if running := [site for site in self._storing if site.up]:
            site = pick(self._rng, running)
            site.spawn(self._write_and_copy(site))
        await self.suffer(SECONDS / 3)

    async def _write_and_copy(self, site: Site) -> None:
        """The copy has a write whose acknowledgement by the other regions it lacks."""
        await self._clients.attempt(site, self._clients.put, PLAIN, LAST_WRITE)
        self._old_disks = OldDisks(site, self._history)

    async def delete_last_write(self) -> None:
        site = pick(self._rng, self._storing)
        site.spawn(self._clients.attempt(site, self._clients.delete, PLAIN, LAST_WRITE))
        await self.recover()

    async def put_disks_back(self) -> None:
        if self._old_disks is not None:
            await self._old_disks.put_back(self._wan, self.sites, self._clients)

    async def race(self, *, fences: bool) -> None:
        """Only an unplanned failover may let two conditional writes win. Their conflict must not expire."""
        if not fences:
            await self._races.create_buckets()
            await self.recover()
        await self._races.run(SECONDS / 2, fences=fences)
        self._wan.weather.clear()
        await asyncio.sleep(REQUEST_SECONDS)
        await self.recover()
        leap(self.sites, 8 * DAY_MS)
        await asyncio.sleep(3)
        if not self._report.checker:
            await self._races.judge()

    async def recover(self) -> None:
        self._wan.weather.clear()
        await asyncio.sleep(LATE_SECONDS_MAX)
        for site in self._storing:
            reshaping.trim(site)
        await self._judge()

    async def grow_old(self) -> None:
        """An operator closes the conflicts that do not expire."""
        first = self.sites[0]
        for case in () if self._strategy is Strategy.LAST_WRITER else await open_cases(first):
            await case.keep_one(Keep.CURRENT, deadline=first.soon())
        for _ in range(WEEKS_MAX):
            leap(self.sites, 8 * DAY_MS)
            await asyncio.sleep(3)
            if not any(site.rows("SELECT 1 FROM entries WHERE deleted") for site in self.sites):
                await self._judge()
                return
        self._report.fail("tombstones-collected", f"tombstones are left after {WEEKS_MAX} quiet weeks")

    async def _judge(self) -> None:
        if left := await settle(self.sites):
            self._report.fail("progress", left)
        for site in self._storing:
            self._find(checkers.writes(site, self._history))
            self._find(checkers.counters(site))
        self._find(checkers.convergence(self._storing))
        for site in self._storing:
            if not self._report.checker:
                await collect_garbage(site)
                self._find(await reshaping.references(site))
            if not self._report.checker:
                self._find(await checkers.contents(site, self._clients.bodies))

    def _find(self, findings: Iterable[tuple[str, str]]) -> None:
        for checker, message in findings:
            self._report.fail(checker, message)


class NumberedTask(asyncio.Task[Any]):
    """Takes chance out of asyncio: sets of these have an order, and no garbage collector ends those of the dead."""

    def __init__(self, made: list[Any], loop: asyncio.AbstractEventLoop, work: Any, **options: Any) -> None:
        self._number = len(made)
        made.append(self)
        super().__init__(work, loop=loop, **options)

    def __hash__(self) -> int:
        return self._number


@cache
def all_regions() -> tuple[Region, ...]:
    return tuple(
        Region(
            number=RegionId(number),
            name=name,
            priority=number * 2 % 5,
            witness=name == "witness",
            cluster=f"{number:032x}",
            endpoints=(f"{name}:7410",),
            authorities=create_authority(ClusterId(f"{number:032x}"), clock=VirtualClock()).certificate.decode(),
        )
        for number, name in enumerate(SHARDS, start=1)
    )
