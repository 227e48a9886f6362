"""Grants reservations in the deciding region, and gives them up in the region that holds them.

Invariant: a region uses a reservation only once it has the deciding region's state of the key, and every write that
another region has made or can still make under the previous reservation.
"""

import asyncio
from collections.abc import Callable
from dataclasses import replace

from dwd.base import gates
from dwd.base.crdt.clock import region_of
from dwd.base.crdt.register import NO_DOT, Register
from dwd.base.errors import Conflict, DwError, InvariantViolation, Unavailable
from dwd.base.ids import CONTROL_GROUP, Stamp
from dwd.base.regions import Federation, Region
from dwd.base.versions import RESERVED, REVOKED
from dwd.meta.client import MetaClient
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import Precondition
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.replication.commands import RESERVATION_LOST, MergeRemote, ReserveKey
from dwd.meta.core.shard.replication.entries import make_not_replicated_error
from dwd.meta.core.shard.replication.queries import GetKeyState, KeyStateAnswer
from dwd.meta.core.shard.replication.rows import HERE, Reservation, Slot
from dwd.objects.context import Context, propose
from dwd.regions.conditional.core.key_states import find_missing, is_spent, predict_newest
from dwd.regions.conditional.core.role import find_decider
from dwd.regions.conditional.handover import Handover
from dwd.regions.conditional.messages import AskHolder, AskToReserve, KeyReport, ReservationAnswer
from dwd.regions.membership.ports import Links
from dwd.regions.replication.object_replicator import ObjectReplicator
from dwd.regions.replication.quorum import read_key_state
from dwd.regions.replication.read_through_server import require_shared_bucket
from dwd.regions.replication.receiver import find_entries
from dwd.regions.replication.shard_config import require_holders

SERVE_SECONDS = 7.0
GRACE_SECONDS = 1.0
"""How long a reservation that another region wants is left alone, so that its write can commit."""
LOOK_SECONDS = 0.02
PACK_SECONDS = 1.0
"""How long an answer waits for the bytes that it could carry."""


class Decider:
    """Answers `AskToReserve` and `AskHolder`, for other regions and for this one."""

    def __init__(
        self, context: Context, handover: Handover, replicator: Callable[[Region, BucketRow], ObjectReplicator]
    ) -> None:
        self._context, self._handover, self._replicator = context, handover, replicator
        self._meta = context.meta

    def serve(self, links: Links) -> None:
        """Registers the handlers for other regions."""
        links.serve(AskToReserve, self.reserve)
        links.serve(AskHolder, self.report)

    async def reserve(self, asking: Region, request: AskToReserve) -> ReservationAnswer:
        """Reports the key's state, with a reservation if the condition holds and no third region is in the way.

        Raises Conflict meta.version_needed until this region is finalized, and Unavailable if it does not decide.
        """
        if self._meta.version(CONTROL_GROUP) < gates.RESERVATIONS:
            raise version_needed_error("deciding conditional writes", gates.RESERVATIONS)
        query, deadline = request.query, self._context.clock.monotonic() + SERVE_SECONDS
        federation, row = self._find_bucket(asking, query)
        settings = self._meta.view.replication(row.name)
        if find_decider(federation.charter, settings) != federation.own:
            raise Unavailable("geo.not_decider", f"region {federation.own.name} has another view of which one decides")
        await self._handover.require_done(federation, row.name, settings)
        settled, rival = await self._judge_reservation(asking, row, request, deadline)
        state = await read_key_state(self._meta, query, deadline=deadline)
        if rival is not None and region_of(rival.vector[0]) == federation.own.number:
            if await self._is_wanted(request, state, deadline):
                await self._end_reservation(row, query, rival, deadline)
                settled, state = rival.dot, await read_key_state(self._meta, query, deadline=deadline)
            rival = None
        base, is_wanted = predict_newest(request.state, state), await self._is_wanted(request, state, deadline)
        report = await self._build_report(asking, query, request.state, state)
        if rival is not None or not is_wanted:
            return ReservationAnswer(report=report, rival=rival)

        def build_command(current: BucketRow) -> ReserveKey:
            return ReserveKey(
                bucket=row.name,
                key=query.key,
                bucket_epoch=current.epoch,
                revision=federation.charter.revision,
                holder=asking.number,
                base=base,
                settled=settled,
            )

        try:
            receipt = await propose(self._context, row, build_command, deadline=deadline)
        except Conflict as error:
            if error.code != RESERVATION_LOST:
                raise
            return ReservationAnswer(report=report)
        return ReservationAnswer(report=report, granted=Reservation(dot=Stamp(receipt.count), base=base))

    async def report(self, asking: Region, request: AskHolder) -> KeyReport:
        """Returns this region's versions of the key. They include every write under the reservation that is to end."""
        query, deadline = request.query, self._context.clock.monotonic() + SERVE_SECONDS
        _, row = self._find_bucket(asking, query)
        if request.ending is not None:
            await self._end_reservation(row, query, request.ending, deadline)
        state = await read_key_state(self._meta, query, deadline=deadline)
        return await self._build_report(asking, query, request.state, state)

    async def _end_reservation(self, row: BucketRow, query: GetKeyState, held: Register, deadline: float) -> None:
        """Waits for this region's write under the reservation, and revokes it if none comes."""
        until = self._context.clock.monotonic() + GRACE_SECONDS
        while self._context.clock.monotonic() < until:
            if await self._is_spent_here(row, query, held, deadline):
                return
            await asyncio.sleep(LOOK_SECONDS)
        command = MergeRemote(
            bucket=row.name,
            key=query.key,
            bucket_epoch=row.epoch,
            created=row.created,
            versioning=row.versioning,
            slot=REVOKED,
            register=Register(dot=held.dot, deleted=True),
            source=HERE,
            vouched=held.dot,
        )
        await self._meta.keyed(command, deadline=deadline)

    async def _is_wanted(self, request: AskToReserve, state: KeyStateAnswer, deadline: float) -> bool:
        """Predicts whether the condition holds once the caller has `state`. The caller's shard has the last word."""
        if predict_newest(request.state, state) == request.state.newest:
            return request.holds
        return await check_condition(self._meta, request.query, request.condition, deadline=deadline)

    async def _build_report(
        self, asking: Region, query: GetKeyState, theirs: KeyStateAnswer, state: KeyStateAnswer
    ) -> KeyReport:
        """Adds to `state` what the caller lacks, if that is at hand. Otherwise, its fetch meets the error."""
        view, missing = self._meta.view, find_missing(theirs, state)
        federation, row = self._find_bucket(asking, query)
        if missing and asking != federation.own and view.replication(row.name).sends_key(asking, query.key):
            try:
                require_shared_bucket(view, asking, row.name, query.identity)
                async with asyncio.timeout(PACK_SECONDS):
                    group = view.group_of(row.name, query.key)
                    offered = await self._replicator(asking, row).pack_small_versions(group, missing)
            except InvariantViolation:
                raise
            except DwError, TimeoutError:
                offered = []
            return KeyReport(state=state, offered=tuple(offered))
        return KeyReport(state=state)

    async def _judge_reservation(
        self, asking: Region, row: BucketRow, request: AskToReserve, deadline: float
    ) -> tuple[Stamp, Register | None]:
        """Returns the key's reservation: as a dot if a new one may replace it, or as a register if it is a rival's."""
        slot = Slot(key=request.query.key, name=RESERVED)
        entry = (await find_entries(self._meta, row.name, (slot,), deadline=deadline)).get(slot)
        if entry is None:
            return NO_DOT, None
        reserved, (base,) = entry.register, entry.register.vector
        if reserved.dot == request.settled or region_of(base) == asking.number:
            return request.settled, None
        is_known = is_spent(reserved, request.state.entries, row.versioning)
        if is_known or await self._is_spent_here(row, request.query, reserved, deadline):
            return reserved.dot, None
        return NO_DOT, reserved

    async def _is_spent_here(self, row: BucketRow, query: GetKeyState, reserved: Register, deadline: float) -> bool:
        later = await read_key_state(self._meta, replace(query, floor=reserved.vector[0]), deadline=deadline)
        return is_spent(reserved, later.entries, row.versioning)

    def _find_bucket(self, asking: Region, query: GetKeyState) -> tuple[Federation, BucketRow]:
        view = self._meta.view
        federation, row = view.federation(), view.bucket(query.bucket)
        if federation is None or row is None or not query.identity or view.shared_bucket_id(row.name) != query.identity:
            raise make_not_replicated_error(query.bucket)
        require_holders(view, row.name, asking)
        return federation, row


async def check_condition(meta: MetaClient, query: GetKeyState, condition: Precondition, *, deadline: float) -> bool:
    """Returns whether the condition holds for this region's current object."""
    current = (await meta.read(HeadObject(bucket=query.bucket, key=query.key), deadline=deadline)).object
    return condition.holds_for(None if current is None or current.marker else current.etag)
