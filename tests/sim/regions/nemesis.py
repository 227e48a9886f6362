"""Faults of links, clocks and whole regions, and operators who change the charter in the midst of them."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import permutations

from dwd.base.errors import DeadlineExceeded, Unavailable
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.base.units import DAY_MS
from dwd.regions.membership.core.config_changes import with_region
from tests.sim.regions.clients import pick
from tests.sim.regions.history import SKEW_MS_MAX
from tests.sim.regions.links import Wan, Weather
from tests.sim.regions.site import Site

CUT = Weather(loss=1.0)


def leap(sites: Sequence[Site], ms: int) -> None:
    """Lets time pass for all regions at once. Messages under way arrive that much later."""
    for site in sites:
        site.clock.leapt_ms += ms


async def _note_uptime(site: Site) -> None:
    watermarks = site.regions._watermarks
    with suppress(Unavailable, DeadlineExceeded):
        for peer in watermarks._peers():
            await watermarks.record_uptime(peer)


async def amend(site: Site, name: str, change: Callable[[Region], Region]) -> None:
    """Has the site propose a change of the named region, which may find no majority."""

    def amended(charter: FederationConfig) -> FederationConfig:
        return with_region(charter, change(charter.region_by_name(name)))

    with suppress(Unavailable, DeadlineExceeded):
        await site.parts.paxos.change(amended, deadline=site.soon())


class Nemesis:
    """Each seed has its own mix of faults. In one of three, weeks pass."""

    def __init__(self, wan: Wan, sites: Sequence[Site]) -> None:
        self._wan, self._rng, self.sites = wan, wan.rng, sites
        faults = [self.cut, self.one_way, self.isolate, self.storm, self.heal, self.heal, self.skew, self.crash]
        faults += [self.fence, self.rivals, self.split, self.heal]
        self._faults = faults + [pick(self._rng, faults) for _ in range(3)] * 2
        if not self._rng.below(3):
            self._faults += [self.week] * 2

    def strike(self) -> None:
        """Causes one fault, or ends some."""
        one, other = pick(self._rng, list(permutations(self.sites, 2)))
        fault = pick(self._rng, self._faults)
        self._wan.report.note(f"{one.name} {other.name}", fault.__name__)
        fault(one, other)

    def cut(self, one: Site, other: Site) -> None:
        self.one_way(one, other)
        self.one_way(other, one)

    def one_way(self, one: Site, other: Site) -> None:
        self._wan.weather[one.name, other.name] = CUT

    def isolate(self, one: Site, _other: Site) -> None:
        for other in self.sites:
            self.cut(one, other)

    def split(self, one: Site, other: Site) -> None:
        """Parts these two from the rest, while both halves try to change the charter."""
        self.heal(one, other)
        for third in self.sites:
            if third not in (one, other):
                self.cut(one, third)
                self.cut(other, third)
        self.rivals(one, other)

    def storm(self, _one: Site, _other: Site) -> None:
        draw = self._rng.uniform
        for one, other in permutations(self.sites, 2):
            weather = Weather(loss=draw(0, 0.2), echo=draw(0, 0.6), delay_seconds_max=draw(0, 1) ** 3)
            self._wan.weather[one.name, other.name] = weather

    def heal(self, _one: Site, _other: Site) -> None:
        self._wan.weather.clear()

    def skew(self, one: Site, other: Site) -> None:
        one.clock.skew_ms, other.clock.skew_ms = self._rng.below(SKEW_MS_MAX + 1), -self._rng.below(SKEW_MS_MAX + 1)

    def week(self, _one: Site, _other: Site) -> None:
        """A region that runs for a week notes that many times. Without the note, its last writes would look unsent."""
        leap(self.sites, 8 * DAY_MS)
        for site in self.sites:
            if site.up:
                site.spawn(_note_uptime(site))

    def crash(self, one: Site, _other: Site) -> None:
        if one.up:
            one.crash()
            asyncio.get_running_loop().call_later(self._rng.uniform(0, 6), one.start)

    def fence(self, one: Site, other: Site) -> None:
        """Fences a region behind its back, and lets it return a little later."""

        async def act() -> None:
            await amend(one, other.name, lambda was: replace(was, state=RegionState.FENCED, epoch=was.epoch + 1))
            await asyncio.sleep(self._rng.uniform(1, 5))
            await amend(one, other.name, lambda was: replace(was, state=RegionState.ACTIVE))

        if one.up:
            self.one_way(one, other)
            one.spawn(act())

    def rivals(self, _one: Site, _other: Site) -> None:
        """Has all regions propose at about the same time."""

        async def act(site: Site) -> None:
            await asyncio.sleep(self._rng.uniform(0, 0.3))
            priority = self._rng.below(1_000)
            await amend(site, site.name, lambda was: replace(was, priority=priority))

        for site in self.sites:
            if site.up:
                site.spawn(act(site))
