"""Carries out a conditional write in the region that received it.

The region reserves the key in the deciding region, which takes one round trip. The write then commits locally, where
the shard checks the condition and the reservation together. Only a region that lacks the key's latest change needs
more: it fetches that change first, so that a client whose condition fails can read the winner.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial

from dwd.base import backoff
from dwd.base.crdt.clock import region_of
from dwd.base.crdt.register import NO_DOT, Register
from dwd.base.errors import Conflict, DwError, InvariantViolation, Unavailable
from dwd.base.ids import Stamp
from dwd.base.regions import Federation, Region, RegionState
from dwd.base.versions import CURRENT, DISPLACED
from dwd.meta.core.command_versions import TOO_EARLY
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import Precondition
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.replication.commands import RESERVATION_LOST
from dwd.meta.core.shard.replication.queries import GetKeyState, KeyStateAnswer
from dwd.meta.core.shard.replication.rows import Reservation, SharedEntry
from dwd.objects.consistency import wrong_region_error
from dwd.objects.context import Context
from dwd.objects.region_gate import HOLD_SECONDS_MAX
from dwd.regions.conditional.core.key_states import find_missing
from dwd.regions.conditional.core.role import find_decider, is_in_service
from dwd.regions.conditional.decider import Decider
from dwd.regions.conditional.messages import AskHolder, AskToReserve, ReservationAnswer
from dwd.regions.membership.ports import UNKNOWN_METHOD, Links
from dwd.regions.replication.quorum import VERSIONS_AT_ONCE, AskToCarry, read_key_state, retry_until_accepted
from dwd.runtime.concurrency import for_each_concurrent

ASK_SECONDS = 10.0
COMMIT_SECONDS = 1.0
"""The time that is kept back from the request's deadline for the commit."""
GRACE_SECONDS = 1.0
"""How long another region's reservation is left alone, so that its write can commit, before it is revoked."""
WINNER_SECONDS = 3.0
"""How long a write whose condition has failed waits for the winner's bytes, before it answers without them."""
AGAIN_SECONDS_MIN, AGAIN_SECONDS_MAX = 0.02, 0.5
KEYS_AT_ONCE = 64
"""How many keys of a job's batch are reserved together. They share their round trip and their Raft commits."""
NO_RESERVATION = Reservation(dot=NO_DOT, base=NO_DOT)
"""Permits no write. The shard then answers with the condition's error, or with the receipt of a retried request."""
_NEVER_REVOKED = Stamp(DISPLACED)
_ELSEWHERE = "geo.bucket_elsewhere"
_FINAL = frozenset({"federation.unreachable", "geo.halted", "geo.refused"})
"""The errors that waiting for a few seconds is unlikely to end."""


class ConditionalWriter:
    """Implements `ConditionalWrites`."""

    def __init__(self, context: Context, links: Links, decider: Decider) -> None:
        self._context, self._links, self._decider = context, links, decider

    async def write[T](
        self,
        row: BucketRow,
        conditions: Mapping[str, Precondition],
        commit: Callable[[Mapping[str, Reservation]], Awaitable[T]],
        *,
        deadline: float,
    ) -> T:
        until = min(self._context.clock.monotonic() + HOLD_SECONDS_MAX, deadline - COMMIT_SECONDS)
        requests = {
            key: _Request(self._context, self._links, self._decider, row, key, condition, until)
            for key, condition in conditions.items()
        }
        reservations: dict[str, Reservation] = {}

        async def reserve(key: str) -> None:
            if lost := reservations.get(key):
                requests[key].settled = lost.dot
                await requests[key].pause()
            reservations[key] = await requests[key].reserve()

        while True:
            await for_each_concurrent(requests, reserve, at_once=min(len(requests), KEYS_AT_ONCE))
            try:
                return await commit(reservations)
            except Conflict as error:
                if error.code != RESERVATION_LOST:
                    raise


class _Request:
    """The attempts of one write to get a reservation, until the time `until`."""

    def __init__(
        self,
        context: Context,
        links: Links,
        decider: Decider,
        row: BucketRow,
        key: str,
        condition: Precondition,
        until: float,
    ) -> None:
        self._context, self._meta, self._clock = context, context.meta, context.clock
        self._links, self._decider = links, decider
        self._row, self._key, self._condition = row, key, condition
        self._until, self._pause_seconds = until, 0.0
        self._rival_since: dict[Stamp, float] = {}
        self._is_beaten = False
        """Whether the condition fails on a newer object that could not be fetched in time."""
        self.settled = NO_DOT

    async def reserve(self) -> Reservation:
        """Returns a reservation, or NO_RESERVATION if the condition fails. Raises as `ConditionalWrites` does."""
        while True:
            await self._context.gate.await_open(deadline=self._until)
            try:
                if (reservation := await self._try_to_reserve()) is not None:
                    return reservation
            except InvariantViolation:
                raise
            except DwError as error:
                if self._is_beaten:
                    raise Conflict("objects.precondition_failed", "another region has written the key") from error
                if error.code == _ELSEWHERE:
                    raise
                why = error.message.partition(" (")[0]  # clients must not see the addresses that follow
                if error.code in _FINAL:
                    raise self._make_undecided_error(why) from error
                await self.pause(why)
            else:
                await self.pause()

    async def pause(self, why: str = "other writes keep changing the key") -> None:
        """Waits before the next attempt. Raises Unavailable geo.undecided if no time is left for one."""
        if self._clock.monotonic() + self._pause_seconds >= self._until:
            raise self._make_undecided_error(why)
        await asyncio.sleep(self._pause_seconds)
        self._pause_seconds = backoff.double_pause(self._pause_seconds, AGAIN_SECONDS_MIN, AGAIN_SECONDS_MAX)

    async def _try_to_reserve(self) -> Reservation | None:
        federation, decider = self._meta.view.federation(), self._find_decider()
        if federation is None or decider is None:
            raise Conflict("geo.halted", "every region with a full copy of the bucket is closed")
        query = self._build_query()
        state, is_wanted = await read_key_state(self._meta, query, deadline=self._until), await self._holds()
        request = AskToReserve(query=query, state=state, is_wanted=is_wanted, settled=self.settled)
        answer = await self._ask_decider(federation, decider, request)
        if answer.granted:
            return Reservation(dot=answer.granted, base=state.newest)
        await self._fetch(decider, state, answer.missing)
        if answer.rival is not None:
            await self._settle(federation, state, answer.rival, is_wanted=is_wanted)
        return None if await self._holds() else NO_RESERVATION

    async def _ask_decider(self, federation: Federation, decider: Region, request: AskToReserve) -> ReservationAnswer:
        if decider == federation.own:
            return await self._decider.reserve(decider, request)
        try:
            return await self._links.ask(decider, request, deadline=self._limit(ASK_SECONDS))
        except DwError as error:
            if error.code not in {UNKNOWN_METHOD, TOO_EARLY}:
                raise
        return ReservationAnswer(granted=_NEVER_REVOKED)  # until that region is finalized, each decides for itself

    async def _settle(self, federation: Federation, state: KeyStateAnswer, rival: Register, *, is_wanted: bool) -> None:
        """Fetches what the holder of a reservation has written, and revokes a reservation that stays unused."""
        holder, now = federation.charter.region_by_number(region_of(rival.vector[0])), self._clock.monotonic()
        stores = self._meta.view.replication(self._row.name).is_stored_in(holder)
        is_gone = holder.state in {RegionState.FENCED, RegionState.REMOVED}
        if is_gone or not (stores and is_in_service(federation.charter, holder)):
            self.settled = rival.dot
            if is_gone:
                return
        is_due = is_wanted and now >= self._rival_since.setdefault(rival.dot, now) + GRACE_SECONDS
        request = AskHolder(query=self._build_query(), revoke=rival.dot if is_due else NO_DOT)
        try:
            theirs = await self._links.ask(holder, request, deadline=self._limit(ASK_SECONDS))
            await self._fetch(holder, state, find_missing(state, theirs))
        except Unavailable:
            if self.settled != rival.dot or self._is_beaten:  # a region that is out of service may be switched off
                raise
        if is_due:
            self.settled = rival.dot

    async def _fetch(self, source: Region, state: KeyStateAnswer, missing: Sequence[SharedEntry]) -> None:
        """Copies the changes to this region, unless it is their source."""
        federation = self._meta.view.federation()
        if not missing or federation is None or source.number == federation.own.number:
            return
        newest = max(missing, key=lambda entry: entry.register.dot)
        is_current = newest.register.client_dot > state.newest and bool(newest.etag)
        self._is_beaten = is_current and not self._condition.holds_for(newest.etag)
        settings = self._meta.view.replication(self._row.name)
        if any(entry.etag for entry in missing) and not settings.sends_key(federation.own, self._key):
            raise wrong_region_error(federation, settings, self._row.name)
        deadline = self._limit(WINNER_SECONDS) if self._is_beaten else self._until
        identity = self._build_query().identity

        async def fetch_version(entry: SharedEntry) -> None:
            request = AskToCarry(bucket=self._row.name, identity=identity, slot=entry.slot)
            await retry_until_accepted(partial(self._links.ask, source, request, deadline=deadline))

        await for_each_concurrent(missing, fetch_version, at_once=min(len(missing), VERSIONS_AT_ONCE))
        self._is_beaten = False

    async def _holds(self) -> bool:
        """Returns whether the condition holds for this region's current object."""
        query = HeadObject(bucket=self._row.name, key=self._key)
        current = (await self._meta.read(query, deadline=self._until)).object
        return self._condition.holds_for(None if current is None or current.marker else current.etag)

    def _find_decider(self) -> Region | None:
        if (federation := self._meta.view.federation()) is None:
            return None
        return find_decider(federation.charter, self._meta.view.replication(self._row.name))

    def _build_query(self) -> GetKeyState:
        identity = self._meta.view.shared_bucket_id(self._row.name)
        return GetKeyState(bucket=self._row.name, identity=identity, key=self._key, version=CURRENT, floor=0)

    def _limit(self, seconds: float) -> float:
        return min(self._until, self._clock.monotonic() + seconds)

    def _make_undecided_error(self, why: str) -> Unavailable:
        decider = self._find_decider()
        where = f" in region {decider.name}" if decider else ""
        return Unavailable(
            "geo.undecided",
            f"nothing was written: conditional writes to bucket {self._row.name} are decided{where}, but {why}",
            hint="try again; if a region is lost, run `dwctl failover region NAME --unplanned`",
        )
