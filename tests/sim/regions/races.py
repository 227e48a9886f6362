"""Clients in all regions that race with conditional writes: they append to a log, and replace one object.

It judges by what the clients were told, and reads no reservations.
"""

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from itertools import permutations
from typing import Any, cast

from dwd.base.errors import DwError, InvariantViolation, NotFound
from dwd.base.versions import Versioning
from dwd.objects.bodies import GivenBody
from dwd.objects.values import ObjectHeaders, Precondition
from tests.sim.regions.clients import SIZES, Clients, pick
from tests.sim.regions.history import records_of
from tests.sim.regions.links import Wan
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.site import Site
from tests.support.fakes.regions import USER
from tests.support.regions.failover import Run

BUCKETS = UNVERSIONED, VERSIONED = "table", "table-versions"
STATE = "state"


class Races:
    """No two writes have the same bytes and nothing is deleted, so each condition holds at most once."""

    def __init__(self, wan: Wan, sites: Sequence[Site], clients: Clients) -> None:
        self._wan, self._rng, self._clients = wan, wan.rng, clients
        self._sites, self._storing = sites, [site for site in sites if not site.region.witness]
        self._winners: defaultdict[tuple[str, str, Precondition], list[str]] = defaultdict(list)
        self._has_fenced = False

    async def create_buckets(self) -> None:
        site = pick(self._rng, self._storing)
        for bucket in BUCKETS:
            await site.objects.create_bucket(USER, bucket, deadline=site.soon())
        await site.objects.set_versioning(USER, VERSIONED, Versioning.ENABLED, deadline=site.soon())

    async def run(self, seconds: float, *, fences: bool) -> None:
        """Races under faults and planned failovers. With `fences`, regions are also failed over behind their backs."""
        loop, nemesis = asyncio.get_running_loop(), Nemesis(self._wan, self._sites)
        faults = [nemesis.cut, nemesis.one_way, nemesis.storm, nemesis.skew, nemesis.crash, self._fail_over]
        faults += [nemesis.heal, self._fail_over, self._fail_over, *([self._fence] * 3 if fences else [])]
        end = loop.time() + seconds
        while loop.time() < end and not self._wan.report.checker:
            if not self._rng.below(3):
                one = pick(self._rng, self._storing)
                pick(self._rng, faults)(one, pick(self._rng, [site for site in self._storing if site is not one]))
            bucket, verb = pick(self._rng, BUCKETS), pick(self._rng, [self._append, self._replace])
            for site in self._storing:
                if site.up and self._rng.below(4):
                    site.spawn(self._clients.attempt(site, verb, bucket))
            await asyncio.sleep(self._rng.uniform(0, 0.6))

    async def judge(self) -> None:
        """Call it once the regions are quiet. Every region can write again, and each lost race has left a record."""
        for (bucket, key, _), etags in self._winners.items():
            if len(etags) > 1 and not records_of(self._storing[0], bucket, key):
                self._wan.report.fail("races-recorded", f"{etags} all won {bucket}/{key}, which has no conflict record")
        for site in self._storing:
            for bucket in BUCKETS:
                try:
                    await self._replace(site, bucket)
                except DwError as error:
                    self._wan.report.fail("progress", f"{site.name} cannot replace {bucket}/{STATE}: {error}")
                await asyncio.sleep(2)

    async def _append(self, site: Site, bucket: str) -> None:
        known = site.rows("SELECT 1 FROM objects WHERE bucket = ? AND key != ?", bucket, STATE.encode())
        await self._write(site, bucket, f"log/{len(known)}", Precondition(if_none_match=("*",)))

    async def _replace(self, site: Site, bucket: str) -> None:
        condition = Precondition(if_none_match=("*",))
        with suppress(NotFound):
            opened = await site.objects.open(USER, bucket, STATE, deadline=site.soon())
            condition = Precondition(if_match=(opened.info.etag,))
        await self._write(site, bucket, STATE, condition)

    async def _write(self, site: Site, bucket: str, key: str, condition: Precondition) -> None:
        body = self._rng.token_bytes(pick(self._rng, SIZES))
        info = await site.objects.put(
            USER, bucket, key, GivenBody(body), headers=ObjectHeaders(), precondition=condition, deadline=site.soon()
        )
        self._clients.bodies[info.etag] = body
        winners = self._winners[bucket, key, condition]
        winners.append(info.etag)
        if len(winners) > 1:
            self._wan.report.note(site.name, "second winner")
            if not self._has_fenced:
                self._wan.report.fail("one-winner", f"{winners} all won {bucket}/{key} under {condition}")

    def _fail_over(self, one: Site, other: Site) -> None:
        """A planned failover needs its two regions and a majority, so only the third region may stay cut off."""
        for way in permutations((one.name, other.name, "witness"), 2):
            self._wan.weather.pop((way[0], way[1]), None)
        federation = one.meta.view.federation() if one.up else None
        if federation is not None and federation.own.successor:
            one.spawn(self._run_job(one, "failback", region=one.name))
        elif federation is not None:
            one.spawn(self._run_job(one, "failover", region=one.name, to=other.name))

    def _fence(self, one: Site, other: Site) -> None:
        if one.up:
            self._has_fenced = True
            self._wan.weather.clear()
            Nemesis(self._wan, self._sites).isolate(other, one)
            one.spawn(self._run_job(one, "fence", region=other.name, to=one.name))

    async def _run_job(self, site: Site, kind: str, **arguments: str) -> None:
        job = Run(cast("Any", site), kind, **arguments)
        try:
            await job.plan()
            await job.steps(*job.job.plan.steps)
            site.report.note(site.name, kind)
        except InvariantViolation:
            raise
        except DwError as error:
            site.report.note(site.name, kind, error.code)
            if hasattr(job, "job"):
                with suppress(DwError):
                    await job.kind.cancelled(job.job)
