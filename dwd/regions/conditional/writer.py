"""Carries out a conditional write in the region that received it.

The region reserves the key in the deciding region, which takes one round trip. The write then commits locally, where
the shard checks the condition and the reservation together. A region that lacks the key's latest change merges it
first, so that a client whose condition fails can read the winner. The answer carries that change, unless it is large.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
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
from dwd.meta.core.shard.replication.commands import RESERVATION_LOST
from dwd.meta.core.shard.replication.queries import GetKeyState, KeyStateAnswer
from dwd.meta.core.shard.replication.rows import Reservation, SharedEntry
from dwd.objects.consistency import wrong_region_error
from dwd.objects.context import Context
from dwd.objects.region_gate import HOLD_SECONDS_MAX
from dwd.regions.conditional.core.key_states import find_missing
from dwd.regions.conditional.core.role import find_decider, is_in_service
from dwd.regions.conditional.decider import Decider, check_condition
from dwd.regions.conditional.messages import AskHolder, AskToReserve, KeyReport, ReservationAnswer
from dwd.regions.membership.ports import UNKNOWN_METHOD, Links
from dwd.regions.replication.messages import TAKEN, Offer, OfferAnswer
from dwd.regions.replication.quorum import VERSIONS_AT_ONCE, AskToCarry, read_key_state, retry_until_accepted
from dwd.runtime.concurrency import for_each_concurrent

ASK_SECONDS = 10.0
COMMIT_SECONDS = 1.0
"""The time that is kept back from the request's deadline for the commit."""
WINNER_SECONDS = 3.0
"""How long a write whose condition has failed waits for the winner's bytes, before it answers without them."""
AGAIN_SECONDS_MIN, AGAIN_SECONDS_MAX = 0.02, 0.5
KEYS_AT_ONCE = 64
"""How many keys of a job's batch are reserved together. They share their round trip and their Raft commits."""
NO_RESERVATION = Reservation(dot=NO_DOT, base=NO_DOT)
"""Permits no write. The shard then answers with the condition's error, or with the receipt of a retried request."""
_NEVER_HOLDS = Precondition(if_match=("*",), if_none_match=("*",))
_NEVER_REVOKED = Stamp(DISPLACED)
_ELSEWHERE = "geo.bucket_elsewhere"
_FINAL = frozenset({"federation.unreachable", "geo.halted", "geo.refused"})
"""The errors that waiting for a few seconds is unlikely to end."""


ReceiveOffer = Callable[[Region, Offer], Awaitable[OfferAnswer]]


class ConditionalWriter:
    """Implements `ConditionalWrites`."""

    def __init__(self, context: Context, links: Links, decider: Decider, receive: ReceiveOffer) -> None:
        self._context, self._make_request = context, partial(_Request, context, links, decider, receive)

    async def write[T](
        self,
        row: BucketRow,
        conditions: Mapping[str, Precondition],
        commit: Callable[[Mapping[str, Reservation]], Awaitable[T]],
        *,
        deadline: float,
    ) -> T:
        until = min(self._context.clock.monotonic() + HOLD_SECONDS_MAX, deadline - COMMIT_SECONDS)
        requests = {key: self._make_request(row, key, condition, until) for key, condition in conditions.items()}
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
        receive: ReceiveOffer,
        row: BucketRow,
        key: str,
        condition: Precondition,
        until: float,
    ) -> None:
        self._context, self._meta, self._clock = context, context.meta, context.clock
        self._links, self._decider, self._receive = links, decider, receive
        self._row, self._key, self._condition = row, key, condition
        self._until, self._pause_seconds = until, 0.0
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
        state = await self._read_state()
        request = AskToReserve(
            query=self._build_query(),
            state=state,
            condition=self._condition,
            holds=await self._holds(),
            settled=self.settled,
        )
        answer = await self._ask_decider(federation, decider, request)
        state = await self._fetch(decider, state, answer.report)
        if answer.granted is not None:  # a deletion may have uncovered an older version that is missing too
            return None if find_missing(state, answer.report.state) else answer.granted
        if answer.rival is not None:
            await self._settle(federation, state, answer.rival)
        return None if await self._holds() else NO_RESERVATION

    async def _ask_decider(self, federation: Federation, decider: Region, request: AskToReserve) -> ReservationAnswer:
        if decider == federation.own:
            return await self._decider.reserve(decider, request)
        try:
            return await self._links.ask(decider, request, deadline=self._limit(ASK_SECONDS))
        except DwError as error:
            if error.code not in {UNKNOWN_METHOD, TOO_EARLY}:
                raise
        own = Reservation(dot=_NEVER_REVOKED, base=request.state.newest)  # until that region is finalized
        return ReservationAnswer(report=KeyReport(state=request.state), granted=own)

    async def _settle(self, federation: Federation, state: KeyStateAnswer, rival: Register) -> None:
        """Fetches what the holder of a reservation has written, and ends the reservation if this write needs it."""
        holder = federation.charter.region_by_number(region_of(rival.vector[0]))
        stores = self._meta.view.replication(self._row.name).is_stored_in(holder)
        is_gone = holder.state in {RegionState.FENCED, RegionState.REMOVED}
        if is_gone or not (stores and is_in_service(federation.charter, holder)):
            self.settled = rival.dot
            if is_gone:
                return
        request = AskHolder(query=self._build_query(), state=state, ending=rival if await self._holds() else None)
        try:
            await self._fetch(holder, state, await self._links.ask(holder, request, deadline=self._limit(ASK_SECONDS)))
        except Unavailable:
            if self.settled != rival.dot or self._is_beaten:  # a region that is out of service may be switched off
                raise
        if request.ending is not None:
            self.settled = rival.dot

    async def _fetch(self, source: Region, state: KeyStateAnswer, report: KeyReport) -> KeyStateAnswer:
        """Copies the reported changes that `state` lacks to this region. Returns the key's new state."""
        federation, missing = self._meta.view.federation(), find_missing(state, report.state)
        if not missing or federation is None:
            return state
        if source.number == federation.own.number:
            return await self._read_state()
        newest = max(missing, key=lambda entry: entry.register.dot)
        is_current = newest.register.client_dot > state.newest and bool(newest.etag)
        self._is_beaten = is_current and not self._condition.holds_for(newest.etag)
        settings = self._meta.view.replication(self._row.name)
        if any(entry.etag for entry in missing) and not settings.sends_key(federation.own, self._key):
            raise wrong_region_error(federation, settings, self._row.name)
        deadline = self._limit(WINNER_SECONDS) if self._is_beaten else self._until
        identity = self._build_query().identity
        if report.offered:
            answer = await self._receive(
                source, Offer(bucket=self._row.name, identity=identity, versions=report.offered)
            )
            acknowledged = zip(report.offered, answer.acknowledgements, strict=True)
            taken = {version.slot for version, acknowledgement in acknowledged if acknowledgement == TAKEN}
            missing = tuple(entry for entry in missing if entry.slot not in taken)

        async def fetch_version(entry: SharedEntry) -> None:
            request = AskToCarry(bucket=self._row.name, identity=identity, slot=entry.slot)
            await retry_until_accepted(partial(self._links.ask, source, request, deadline=deadline))

        await for_each_concurrent(missing, fetch_version, at_once=min(len(missing), VERSIONS_AT_ONCE))
        self._is_beaten = False
        return await self._read_state()

    async def _read_state(self) -> KeyStateAnswer:
        return await read_key_state(self._meta, self._build_query(), deadline=self._until)

    async def _holds(self) -> bool:
        return await check_condition(self._meta, self._build_query(), self._condition, deadline=self._until)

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
        error = Unavailable(
            "geo.undecided",
            f"nothing was written: conditional writes to bucket {self._row.name} are decided{where}, but {why}",
            hint="try again; if a region is lost, run `dwctl failover region NAME --unplanned`",
        )
        error.recheck = partial(self._recheck, self._read_sharing())
        return error

    async def _recheck(self, sharing: object) -> None:
        """Asks the same regions again, but reserves nothing. If the bucket has changed, they may no longer matter."""
        if sharing == self._read_sharing():
            self._condition, self._until = _NEVER_HOLDS, self._clock.monotonic() + ASK_SECONDS
            self._is_beaten = False
            with suppress(Conflict):
                await self.reserve()

    def _read_sharing(self) -> object:
        view, name = self._meta.view, self._row.name
        return view.bucket(name), view.replication(name), view.get_strong_config(name)
