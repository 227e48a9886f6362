"""Runs one request at the `quorum` consistency level, which reads and writes its key in a majority of regions.

What clients see of a key depends only on its S3 null version, its newest live version and any newer tombstones. Only
those versions and the requested one are compared between the regions.

Invariant: any two majorities share a region, so a request sees everything that an earlier request wrote to a majority.
A later write therefore gets a higher timestamp, regardless of clock skew.
Hazard: after a bucket's set of regions changes, a new majority may share no region with an old one. A request can then
miss an earlier write, until replication has caught up.
Source: Attiya, Bar-Noy and Dolev 1995, "Sharing memory robustly in message-passing systems".
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from dwd.base import backoff
from dwd.base.crdt.register import merge
from dwd.base.errors import Conflict, DwError, InvariantViolation, OutcomeUnknown, Unavailable
from dwd.base.frozen import frozen
from dwd.base.regions import Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.entries import make_not_replicated_error
from dwd.meta.core.shard.replication.queries import GetKeyState, KeyStateAnswer
from dwd.meta.core.shard.replication.rows import Parcel, SharedEntry, Slot
from dwd.objects.context import Context
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication.messages import Acknowledgement, Reception
from dwd.regions.replication.object_replicator import ObjectReplicator
from dwd.regions.replication.receiver import find_entries
from dwd.runtime.concurrency import first_error, for_each_concurrent

ASK_SECONDS = 10.0
PATIENCE_SECONDS = 10.0
"""How long a step is retried after transient errors."""
AGAIN_SECONDS_MIN, AGAIN_SECONDS_MAX = 0.05, 1.0
HEAD_START_SECONDS = 2.0
"""How long a request contacts only the regions that have already answered it, before it tries the others too.

Regions that are not contacted get the bytes by normal replication.
"""
VERSIONS_AT_ONCE = 8
_TIMED_OUT = "timed out"


@frozen
class AskKeyState(Ask[KeyStateAnswer]):
    """Asks a region for its versions of a key."""

    query: GetKeyState


@frozen
class AskToCarry(Ask[Acknowledgement]):
    """Asks a region to send a version to the caller, with one call of `ObjectReplicator.send_version`."""

    bucket: str
    identity: int
    slot: Slot


class Quorum:
    """Reads and writes one key in a majority of its bucket's regions.

    Implements `Majority`. `peers` are the bucket's other regions.
    """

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
        """The oldest version of the key that has been compared with a majority of regions.

        From that version onward, this region has every version that a majority has.
        """
        self._last_pages: dict[str, dict[Slot, SharedEntry]] = {}
        """The last page of the key's versions that each region has returned, by region name."""

    async def learn(self, version: int) -> None:
        """Fetches the key's versions that a majority of regions has and this region lacks."""
        if not self._peers_needed:
            return
        floor = (await self._read_local_state(version)).floor
        while True:
            missing = await self._run_on_majority(partial(self._fetch_missing_versions, version, floor))
            if missing:
                raise self._make_no_quorum_error(missing)
            self._floor, floor = floor, (await self._read_local_state(version)).floor
            if floor >= self._floor:  # else the newest version was deleted, and older ones matter
                return

    async def spread(self, version: int, *, written: bool) -> None:
        """Replicates the key's versions to a majority of regions."""
        if not self._peers_needed:
            return
        if not written and (await self._read_local_state(version)).floor < self._floor:
            raise Unavailable("objects.changed_meanwhile", "the newest version was deleted during the lookup")
        missing = await self._run_on_majority(partial(self._replicate_to, version))
        if missing and written:
            raise OutcomeUnknown(
                "geo.quorum_incomplete",
                f"the write reached {self._describe_reach(missing)}; it is kept and will be replicated when possible",
                hint="retry the write to make sure that it reaches a majority",
                regions=self._format_reached(missing),
            )
        if missing:
            raise self._make_no_quorum_error(missing)

    async def _fetch_missing_versions(self, version: int, floor: int, region: Region) -> None:
        async def fetch(entry: SharedEntry) -> None:
            request = AskToCarry(bucket=query.bucket, identity=query.identity, slot=entry.slot)
            await retry_until_accepted(partial(self._links.ask, region, request, deadline=self._deadline))

        query = self._build_query(version, floor)
        while True:
            deadline = min(self._deadline, self._clock.monotonic() + ASK_SECONDS)
            page = await self._links.ask(region, AskKeyState(query=query), deadline=deadline)
            remote = {entry.slot: entry for entry in page.entries}
            new_entries = _find_new_entries(
                await find_entries(self._meta, query.bucket, remote, deadline=self._deadline), page
            )
            await for_each_concurrent(new_entries, fetch, at_once=min(len(new_entries), VERSIONS_AT_ONCE))
            if not page.next_floor:
                self._last_pages[region.name] = remote
                return
            query = replace(query, floor=page.next_floor)

    async def _replicate_to(self, version: int, region: Region) -> None:
        async def send(entry: SharedEntry) -> None:
            await retry_until_accepted(partial(replicator.send_version, entry.slot))

        replicator, floor = self._replicator(region, self._row), 0
        while True:
            page = await self._read_local_state(version, floor)
            unsent = _find_new_entries(self._last_pages.get(region.name, {}), page)
            if len(unsent) > 1:  # most are tombstones, which need no message each
                answers = await replicator.offer([Parcel(entry=entry) for entry in unsent])
                unsent = [
                    sent for sent, ack in zip(unsent, answers, strict=True) if ack.reception is not Reception.TAKEN
                ]
            await for_each_concurrent(unsent, send, at_once=min(len(unsent), VERSIONS_AT_ONCE))
            if not (floor := page.next_floor):
                return

    async def _run_on_majority(self, act: Callable[[Region], Awaitable[None]]) -> dict[str, str]:
        """Runs `act` for the other regions until it has succeeded for a majority.

        Returns an empty dict on success. Otherwise, returns why it failed, by region name.
        """
        missing = {region.name: _TIMED_OUT for region in self._peers}
        failures_max, preferred = len(self._peers) - self._peers_needed, set(self._last_pages)

        async def run_once(region: Region) -> None:
            try:
                require_replicating(self._own, region)
                await act(region)
            except DwError as error:
                missing[region.name] = error.message
                raise

        async def run_with_retries(region: Region) -> None:
            if preferred and region.name not in preferred:
                await asyncio.sleep(HEAD_START_SECONDS)
            try:
                await self._retry_with_backoff(partial(run_once, region))
            except InvariantViolation:
                raise
            except DwError:
                return
            del missing[region.name]
            if len(missing) <= failures_max:
                for task in tasks:
                    task.cancel()

        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._deadline - self._clock.monotonic()), asyncio.TaskGroup() as group:
                    tasks = [group.create_task(run_with_retries(region)) for region in self._peers]
        except BaseExceptionGroup as failures:
            raise first_error(failures) from failures
        return missing if len(missing) > failures_max else {}

    async def _retry_with_backoff[A](self, step: Callable[[], Awaitable[A]]) -> A:
        deadline, pause = min(self._deadline, self._clock.monotonic() + PATIENCE_SECONDS), AGAIN_SECONDS_MIN
        while True:
            try:
                return await step()
            except DwError as error:
                if not error.retryable or self._clock.monotonic() + pause >= deadline:
                    raise
            await asyncio.sleep(pause)
            pause = backoff.double_pause(pause, AGAIN_SECONDS_MIN, AGAIN_SECONDS_MAX)

    async def _read_local_state(self, version: int, floor: int = 0) -> KeyStateAnswer:
        """Reads the key's local state. For a new bucket, retries until its shard is ready to replicate it."""
        return await self._retry_with_backoff(
            lambda: read_key_state(self._meta, self._build_query(version, floor), deadline=self._deadline)
        )

    def _build_query(self, version: int, floor: int) -> GetKeyState:
        identity = self._meta.view.shared_bucket_id(self._row.name)
        return GetKeyState(bucket=self._row.name, identity=identity, key=self._key, version=version, floor=floor)

    def _make_no_quorum_error(self, missing: dict[str, str]) -> Unavailable:
        return Unavailable(
            "geo.no_quorum",
            f"nothing was changed: the request reached {self._describe_reach(missing)}",
            hint="try again, or set the header `x-dwd-consistency: local` to use only this region",
            regions=self._format_reached(missing),
        )

    def _format_reached(self, missing: dict[str, str]) -> str:
        return ", ".join(region.name for region in (self._own, *self._peers) if region.name not in missing)

    def _describe_reach(self, missing: dict[str, str]) -> str:
        reasons = "; ".join(f"{name}: {why}" for name, why in missing.items())
        needed = f"{self._peers_needed + 1} of {len(self._peers) + 1} regions"
        return f"only {self._format_reached(missing)}, but a quorum is {needed} ({reasons})"


async def read_key_state(meta: MetaClient, query: GetKeyState, *, deadline: float) -> KeyStateAnswer:
    """Returns this region's versions of a key. Raises Unavailable until the shard is ready to replicate the bucket."""
    answer = await meta.read_key(query.bucket, query.key, query, deadline=deadline)
    if not answer.ready:
        raise make_not_replicated_error(query.bucket)
    return answer


def require_replicating(*regions: Region) -> None:
    """Raises Conflict geo.halted if any of the regions is paused or removed."""
    for region in regions:
        if region.state in {RegionState.PAUSED, RegionState.REMOVED}:
            raise Conflict("geo.halted", f"region {region.name} is {region.state.name.lower()}")


def _find_new_entries(held: dict[Slot, SharedEntry], page: KeyStateAnswer) -> list[SharedEntry]:
    """Returns the entries of the page that would change `held` if merged into it."""
    return [
        entry
        for entry in page.entries
        if (old := held.get(entry.slot)) is None or merge(old.register, entry.register) != old.register
    ]


async def retry_until_accepted(turn: Callable[[], Awaitable[Acknowledgement]], pauses: tuple[float, ...] = ()) -> None:
    """Calls `turn` until the version is accepted. After each deferral, sleeps for the next of `pauses`, in seconds.

    Raises Unavailable geo.deferred when the pauses run out, or Conflict geo.refused.
    """
    pauses_left = list(pauses)
    while (answer := await turn()).reception is not Reception.TAKEN:
        if answer.reception is Reception.DEFERRED:
            if not pauses_left:
                raise Unavailable("geo.deferred", answer.reason)
            await asyncio.sleep(pauses_left.pop(0))
        if answer.reception is Reception.REFUSED:
            raise Conflict("geo.refused", answer.reason)
