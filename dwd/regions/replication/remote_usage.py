"""Counts what buckets hold in other regions, for quotas over all of them.

Nothing is added up over time: a bucket is as large as a region that holds all of it says now. So a change that is sent
twice, or an object that two regions delete, cannot be counted twice.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvalidArgument, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.regions import Region
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.rows import Usage
from dwd.meta.usage import usage
from dwd.objects.read_through import open_seeding
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication.object_replicator import LOCAL_SECONDS
from dwd.regions.replication.shard_config import readable_replication
from dwd.runtime.concurrency import for_each_concurrent

BUCKETS_MAX = 1_000
"""The most buckets in one request."""
COUNT_SECONDS = 2.0


@frozen
class CensusAnswer:
    """Buckets that the region knows by another identity, or not at all, are left out."""

    buckets: tuple[Usage, ...]


@frozen
class AskCensus(Ask[CensusAnswer]):
    """Asks a region how much it holds of buckets, each with its identity at the same place."""

    buckets: tuple[str, ...]
    identities: tuple[int, ...]


class RemoteUsage:
    """Implements `Copies`. It asks and answers `AskCensus`."""

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        links.serve(AskCensus, self._answer)

    async def abroad(self, buckets: Sequence[str], deadline: float) -> dict[str, Usage | None]:
        """Returns, for the buckets that are not all here, what has to be added to this region's count; None where no
        region that holds one answers. Raises as `MetaClient` does.
        """
        wanted = await self._buckets_by_region(buckets)
        here = await self._count({name for names in wanted.values() for name in names}, deadline)
        found: dict[str, list[Usage]] = {name: [] for name in here}
        soon = min(deadline, self._clock.monotonic() + COUNT_SECONDS)

        async def ask(region: Region) -> None:
            with suppress(DwError):
                for first in range(0, len(wanted[region]), BUCKETS_MAX):
                    names = tuple(wanted[region][first : first + BUCKETS_MAX])
                    request = AskCensus(buckets=names, identities=tuple(map(self._meta.view.shared_bucket, names)))
                    for one in (await self._links.ask(region, request, deadline=soon)).buckets:
                        found.get(one.bucket, []).append(one)

        await for_each_concurrent(wanted, ask, at_once=len(wanted))
        for name, told in found.items():
            if told and self._is_served(name):  # what was written here may not have gone there yet
                told.append(here[name])
        return {name: _beyond(here[name], told) for name, told in found.items()}

    async def lie_in(self, region: Region, bucket: str, *, deadline: float) -> bool:
        federation, soon = self._meta.view.federation(), min(deadline, self._clock.monotonic() + COUNT_SECONDS)
        ask = AskCensus(buckets=(bucket,), identities=(self._meta.view.shared_bucket(bucket),))
        here = federation is not None and federation.own.number == region.number
        answer = await (self._answer(region, ask) if here else self._links.ask(region, ask, deadline=soon))
        return any(one.objects or one.bytes for one in answer.buckets)

    def _is_served(self, bucket: str) -> bool:
        settings, federation = readable_replication(self._meta.view, bucket), self._meta.view.federation()
        return settings is not None and federation is not None and settings.holds(federation.own)

    async def _buckets_by_region(self, buckets: Sequence[str]) -> dict[Region, list[str]]:
        view, federation = self._meta.view, self._meta.view.federation()
        wanted: dict[Region, list[str]] = {}
        for name in buckets:
            if federation is not None and (settings := readable_replication(view, name)) is not None:
                seeding = bool(open_seeding(view, federation.own, settings, name))
                if seeding or not settings.holds_all(federation.own):
                    for region in settings.lenders(federation, seeding=seeding):
                        wanted.setdefault(region, []).append(name)
            await asyncio.sleep(0)
        return wanted

    async def _answer(self, asking: Region, ask: AskCensus) -> CensusAnswer:
        if asking.witness:
            raise PermissionDenied("federation.witness", "a witness cannot read or change objects")
        if not len(ask.buckets) == len(ask.identities) <= BUCKETS_MAX:
            raise InvalidArgument(
                "geo.malformed", f"a request can contain at most {BUCKETS_MAX} buckets, each with its identity"
            )
        named = zip(ask.buckets, ask.identities, strict=True)
        names = {name for name, identity in named if identity and self._meta.view.shared_bucket(name) == identity}
        return CensusAnswer(buckets=tuple((await self._count(names, self._clock.monotonic() + LOCAL_SECONDS)).values()))

    async def _count(self, buckets: Collection[str], deadline: float) -> dict[str, Usage]:
        sums = {name: Usage(bucket=name, objects=0, bytes=0, uploads=0) for name in buckets}
        async for one in usage(self._meta, buckets, deadline=deadline):
            known = sums[one.bucket]
            sums[one.bucket] = replace(known, objects=known.objects + one.objects, bytes=known.bytes + one.bytes)
        return sums


def _beyond(here: Usage, told: Sequence[Usage]) -> Usage | None:
    """Returns the largest count less this region's. That is negative where stale copies lie here."""
    if not told:
        return None
    objects, size = max(one.objects for one in told), max(one.bytes for one in told)
    return replace(here, objects=objects - here.objects, bytes=size - here.bytes)
