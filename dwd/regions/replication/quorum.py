"""One request at the level `quorum`: it learns what a majority has of its key, and has a majority hold the result.

What clients see of a key depends on its null version, its newest living version and the tombstones above that. Only
those are compared, and the version that the request names.

Invariant: any two majorities share a region, so a request learns all that an earlier one spread. A write after that has
a higher dot, whatever the clocks say.
Hazard: majorities from before and after a change of the bucket's regions may share none, until the lag is zero.
Source: Attiya, Bar-Noy and Dolev 1995, "Sharing memory robustly in message-passing systems".
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TypeVar

from dwd.base import backoff
from dwd.base.crdt.register import merge
from dwd.base.errors import Conflict, DwError, InvariantViolation, OutcomeUnknown, Unavailable
from dwd.base.frozen import frozen
from dwd.base.regions import Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.entries import not_shared
from dwd.meta.core.shard.replication.queries import GetKeyState, KeyStateAnswer
from dwd.meta.core.shard.replication.rows import Parcel, SharedEntry, Slot
from dwd.objects.context import Context
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication.messages import Acknowledgement, Reception
from dwd.regions.replication.object_replicator import ObjectReplicator
from dwd.regions.replication.receiver import find_entries
from dwd.runtime.concurrency import first_error, for_each_concurrent

A = TypeVar("A")
ASK_SECONDS = 10.0
PATIENCE_SECONDS = 10.0
"""How long a step is tried again after failures that may pass."""
AGAIN_SECONDS_MIN, AGAIN_SECONDS_MAX = 0.05, 1.0
HEAD_START_SECONDS = 2.0
"""The regions that answered first are sent to alone for so long: the others get the bytes by the feed."""
VERSIONS_AT_ONCE = 8
_SILENT = "timed out"


@frozen
class AskKeyState(Ask[KeyStateAnswer]):
    """Asks a region what it has of a key."""

    query: GetKeyState


@frozen
class AskToCarry(Ask[Acknowledgement]):
    """Asks a region for one turn of `ObjectReplicator.carry` towards the region that asks."""

    bucket: str
    identity: int
    slot: Slot


class Quorum:
    """Implements `Majority`. `peers` are the other regions of the bucket."""

    def __init__(
        self,
        *,
        context: Context,
        links: Links,
        replicator: Callable[[Region, BucketRow], ObjectReplicator],
        own: Region,
        peers: tuple[Region, ...],
        row: BucketRow,
        key: str,
        deadline: float,
    ) -> None:
        self._meta, self._clock = context.meta, context.clock
        self._links, self._replicator = links, replicator
        self._own, self._peers = own, peers
        self._row, self._key, self._deadline = row, key, deadline
        self._peers_needed = (len(peers) + 1) // 2
        self._floor = 0
        """From this version on, all that a majority has is here."""
        self._heard: dict[str, dict[Slot, SharedEntry]] = {}
        """The last page of each region that has answered."""

    async def learn(self, version: int) -> None:
        if not self._peers_needed:
            return
        floor = (await self._here(version)).floor
        while True:
            missing = await self._with_majority(partial(self._learn_from, version, floor))
            if missing:
                raise self._no_quorum(missing)
            self._floor, floor = floor, (await self._here(version)).floor
            if floor >= self._floor:  # else the newest version was deleted, and older ones matter
                return

    async def spread(self, version: int, *, written: bool) -> None:
        if not self._peers_needed:
            return
        if not written and (await self._here(version)).floor < self._floor:
            raise Unavailable("objects.changed_meanwhile", "the newest version was deleted during the lookup")
        missing = await self._with_majority(partial(self._spread_to, version))
        if missing and written:
            raise OutcomeUnknown(
                "geo.quorum_incomplete",
                f"the write reached {self._told(missing)}; it is kept and will be replicated when possible",
                hint="retry the write to make sure that it reaches a majority",
                regions=self._reached(missing),
            )
        if missing:
            raise self._no_quorum(missing)

    async def _learn_from(self, version: int, floor: int, region: Region) -> None:
        async def fetch(entry: SharedEntry) -> None:
            request = AskToCarry(bucket=query.bucket, identity=query.identity, slot=entry.slot)
            await until_taken(partial(self._links.ask, region, request, deadline=self._deadline))

        query = self._query(version, floor)
        while True:
            soon = min(self._deadline, self._clock.monotonic() + ASK_SECONDS)
            page = await self._links.ask(region, AskKeyState(query=query), deadline=soon)
            there = {entry.slot: entry for entry in page.entries}
            news = _lacking(await find_entries(self._meta, query.bucket, there, deadline=self._deadline), page)
            await for_each_concurrent(news, fetch, at_once=min(len(news), VERSIONS_AT_ONCE))
            if not page.next_floor:
                self._heard[region.name] = there
                return
            query = replace(query, floor=page.next_floor)

    async def _spread_to(self, version: int, region: Region) -> None:
        async def carry(entry: SharedEntry) -> None:
            await until_taken(partial(replicator.carry, entry.slot))

        replicator, floor = self._replicator(region, self._row), 0
        while True:
            page = await self._here(version, floor)
            news = _lacking(self._heard.get(region.name, {}), page)
            if len(news) > 1:  # most are tombstones, which need no message each
                answers = await replicator.offer([Parcel(entry=entry) for entry in news])
                news = [one for one, said in zip(news, answers, strict=True) if said.reception is not Reception.TAKEN]
            await for_each_concurrent(news, carry, at_once=min(len(news), VERSIONS_AT_ONCE))
            if not (floor := page.next_floor):
                return

    async def _with_majority(self, act: Callable[[Region], Awaitable[None]]) -> dict[str, str]:
        """Returns nothing once `act` has succeeded for enough regions; else why it has not, by region."""
        missing = {region.name: _SILENT for region in self._peers}
        spare, first = len(self._peers) - self._peers_needed, set(self._heard)

        async def attempt(region: Region) -> None:
            try:
                require_exchange(self._own, region)
                await act(region)
            except DwError as error:
                missing[region.name] = error.message
                raise

        async def reach(region: Region) -> None:
            if first and region.name not in first:
                await asyncio.sleep(HEAD_START_SECONDS)
            try:
                await self._patiently(partial(attempt, region))
            except InvariantViolation:
                raise
            except DwError:
                return
            del missing[region.name]
            if len(missing) <= spare:
                for task in tasks:
                    task.cancel()

        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._deadline - self._clock.monotonic()), asyncio.TaskGroup() as group:
                    tasks = [group.create_task(reach(region)) for region in self._peers]
        except BaseExceptionGroup as failures:
            raise first_error(failures) from failures
        return missing if len(missing) > spare else {}

    async def _patiently(self, step: Callable[[], Awaitable[A]]) -> A:
        limit, pause = min(self._deadline, self._clock.monotonic() + PATIENCE_SECONDS), AGAIN_SECONDS_MIN
        while True:
            try:
                return await step()
            except DwError as error:
                if not error.retryable or self._clock.monotonic() + pause >= limit:
                    raise
            await asyncio.sleep(pause)
            pause = backoff.doubled(pause, AGAIN_SECONDS_MIN, AGAIN_SECONDS_MAX)

    async def _here(self, version: int, floor: int = 0) -> KeyStateAnswer:
        """A new bucket is waited for, until its shard shares it."""
        return await self._patiently(
            lambda: key_state(self._meta, self._query(version, floor), deadline=self._deadline)
        )

    def _query(self, version: int, floor: int) -> GetKeyState:
        identity = self._meta.view.shared_bucket(self._row.name)
        return GetKeyState(bucket=self._row.name, identity=identity, key=self._key, version=version, floor=floor)

    def _no_quorum(self, missing: dict[str, str]) -> Unavailable:
        return Unavailable(
            "geo.no_quorum",
            f"nothing was changed: the request reached {self._told(missing)}",
            hint="try again, or set the header `x-dwd-consistency: local` to use only this region",
            regions=self._reached(missing),
        )

    def _reached(self, missing: dict[str, str]) -> str:
        return ", ".join(region.name for region in (self._own, *self._peers) if region.name not in missing)

    def _told(self, missing: dict[str, str]) -> str:
        reasons = "; ".join(f"{name}: {why}" for name, why in missing.items())
        needed = f"{self._peers_needed + 1} of {len(self._peers) + 1} regions"
        return f"only {self._reached(missing)}, but a quorum is {needed} ({reasons})"


async def key_state(meta: MetaClient, query: GetKeyState, *, deadline: float) -> KeyStateAnswer:
    """Returns what this region has of a key. Raises Unavailable while versions of it may lack their entries."""
    answer = await meta.read_key(query.bucket, query.key, query, deadline=deadline)
    if not answer.ready:
        raise not_shared(query.bucket)
    return answer


def require_exchange(*regions: Region) -> None:
    """Raises Conflict geo.halted unless objects travel between these regions."""
    for region in regions:
        if region.state in {RegionState.PAUSED, RegionState.REMOVED}:
            raise Conflict("geo.halted", f"region {region.name} is {region.state.name.lower()}")


def _lacking(held: dict[Slot, SharedEntry], page: KeyStateAnswer) -> list[SharedEntry]:
    """Returns the entries of the page that are news to whoever has `held`."""
    return [
        entry
        for entry in page.entries
        if (old := held.get(entry.slot)) is None or merge(old.register, entry.register) != old.register
    ]


async def until_taken(turn: Callable[[], Awaitable[Acknowledgement]], pauses: tuple[float, ...] = ()) -> None:
    """Has a version carried, turn by turn. Each deferred turn uses up one of the `pauses`, in seconds.

    Raises Unavailable geo.deferred when none is left, and Conflict geo.refused.
    """
    left = list(pauses)
    while (answer := await turn()).reception is not Reception.TAKEN:
        if answer.reception is Reception.DEFERRED:
            if not left:
                raise Unavailable("geo.deferred", answer.reason)
            await asyncio.sleep(left.pop(0))
        if answer.reception is Reception.REFUSED:
            raise Conflict("geo.refused", answer.reason)
