"""Reads bucket usage from other regions, for quotas that span all regions.

A bucket's size is whatever a region with a full copy of it currently reports. Adding up replicated changes instead
would be inexact. It could count a resent change twice, or subtract an object twice if two regions delete it.
"""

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
from dwd.meta.usage import iter_bucket_usage
from dwd.objects.read_through import open_seeding
from dwd.objects.removed_regions import was_removed_here
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication.object_replicator import LOCAL_SECONDS
from dwd.regions.replication.shard_config import try_get_replication
from dwd.runtime.concurrency import for_each_concurrent

BUCKETS_MAX = 1_000
"""The most buckets in one request."""
COUNT_SECONDS = 2.0


@frozen
class CensusAnswer:
    """The usage of each bucket. A bucket is omitted unless the region has one with the requested name and ID."""

    buckets: tuple[Usage, ...]
    removed_from: tuple[str, ...] = ()
    """The buckets from which this region recently removed `AskCensus.returning`."""


@frozen
class AskCensus(Ask[CensusAnswer]):
    """Asks a region for the usage of some buckets. `identities` holds the buckets' IDs, in the same order."""

    buckets: tuple[str, ...]
    identities: tuple[int, ...]
    returning: tuple[int, ...] = ()
    """The number of a region that is to return to the buckets, if any."""


class RemoteUsage:
    """Asks other regions for their bucket usage, and reports this region's usage to them.

    Implements `Copies` and `Removals`.
    """

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        links.serve(AskCensus, self._report_usage)

    async def read_remote_usage(self, buckets: Sequence[str], deadline: float) -> dict[str, Usage | None]:
        """Returns the usage to add to the local count, for each bucket that is not fully stored here.

        The value is None if no region that stores the bucket answers. Raises whatever `MetaClient` raises.
        """
        wanted = await self._group_by_source_region(buckets)
        local = await self._read_local_usage({name for names in wanted.values() for name in names}, deadline)
        by_bucket: dict[str, list[Usage]] = {name: [] for name in local}
        call_deadline = min(deadline, self._clock.monotonic() + COUNT_SECONDS)

        async def query_region(region: Region) -> None:
            with suppress(DwError):
                for first in range(0, len(wanted[region]), BUCKETS_MAX):
                    names = tuple(wanted[region][first : first + BUCKETS_MAX])
                    request = AskCensus(buckets=names, identities=tuple(map(self._meta.view.shared_bucket_id, names)))
                    for report in (await self._links.ask(region, request, deadline=call_deadline)).buckets:
                        by_bucket.get(report.bucket, []).append(report)

        await for_each_concurrent(wanted, query_region, at_once=len(wanted))
        for name, reports in by_bucket.items():
            if reports and self._is_stored_locally(name):  # what was written here may not have gone there yet
                reports.append(local[name])
        return {name: _subtract_local(local[name], reports) for name, reports in by_bucket.items()}

    async def lie_in(self, region: Region, bucket: str, *, deadline: float) -> bool:
        """Returns whether the region stores any objects or bytes of the bucket."""
        federation, soon = self._meta.view.federation(), min(deadline, self._clock.monotonic() + COUNT_SECONDS)
        ask = AskCensus(buckets=(bucket,), identities=(self._meta.view.shared_bucket_id(bucket),))
        is_local = federation is not None and federation.own.number == region.number
        answer = await (self._report_usage(region, ask) if is_local else self._links.ask(region, ask, deadline=soon))
        return any(report.objects or report.bytes for report in answer.buckets)

    async def was_removed_by_peer(self, region: Region, bucket: str, *, deadline: float) -> bool:
        """Returns whether a reachable peer removed `region` from the bucket within RETURN_MS."""
        view, soon = self._meta.view, min(deadline, self._clock.monotonic() + COUNT_SECONDS)
        ask = AskCensus(buckets=(bucket,), identities=(view.shared_bucket_id(bucket),), returning=(region.number,))
        peers, confirmed = federation.peers() if (federation := view.federation()) else (), set[str]()

        async def ask_peer(peer: Region) -> None:
            with suppress(DwError):
                confirmed.update((await self._links.ask(peer, ask, deadline=soon)).removed_from)

        await for_each_concurrent(peers, ask_peer, at_once=len(peers))
        return bucket in confirmed

    def _is_stored_locally(self, bucket: str) -> bool:
        settings, federation = try_get_replication(self._meta.view, bucket), self._meta.view.federation()
        return settings is not None and federation is not None and settings.is_stored_in(federation.own)

    async def _group_by_source_region(self, buckets: Sequence[str]) -> dict[Region, list[str]]:
        view, federation = self._meta.view, self._meta.view.federation()
        wanted: dict[Region, list[str]] = {}
        for name in buckets:
            if federation is not None and (settings := try_get_replication(view, name)) is not None:
                seeding = bool(open_seeding(view, federation.own, settings, name))
                if seeding or not settings.is_full_replica(federation.own):
                    for region in settings.source_regions(federation, seeding=seeding):
                        wanted.setdefault(region, []).append(name)
            await asyncio.sleep(0)
        return wanted

    async def _report_usage(self, asking: Region, ask: AskCensus) -> CensusAnswer:
        if asking.witness:
            raise PermissionDenied("federation.witness", "a witness cannot read or change objects")
        if not len(ask.buckets) == len(ask.identities) <= BUCKETS_MAX:
            raise InvalidArgument(
                "geo.malformed", f"a request can contain at most {BUCKETS_MAX} buckets, each with its identity"
            )
        named = zip(ask.buckets, ask.identities, strict=True)
        names = {name for name, identity in named if identity and self._meta.view.shared_bucket_id(name) == identity}
        if ask.returning:
            recent = [name for name in names if await was_removed_here(self._meta, self._clock, name, ask.returning[0])]
            return CensusAnswer(buckets=(), removed_from=tuple(recent))
        return CensusAnswer(
            buckets=tuple((await self._read_local_usage(names, self._clock.monotonic() + LOCAL_SECONDS)).values())
        )

    async def _read_local_usage(self, buckets: Collection[str], deadline: float) -> dict[str, Usage]:
        sums = {name: Usage(bucket=name, objects=0, bytes=0, uploads=0) for name in buckets}
        async for row in iter_bucket_usage(self._meta, buckets, deadline=deadline):
            total = sums[row.bucket]
            sums[row.bucket] = replace(total, objects=total.objects + row.objects, bytes=total.bytes + row.bytes)
        return sums


def _subtract_local(local: Usage, reports: Sequence[Usage]) -> Usage | None:
    """Returns the largest reported usage minus the local usage. Stale local copies can make the result negative."""
    if not reports:
        return None
    objects, size = max(report.objects for report in reports), max(report.bytes for report in reports)
    return replace(local, objects=objects - local.objects, bytes=size - local.bytes)
