"""Grants reservations in the deciding region, and gives them up in the region that holds them.

Invariant: a region gets a reservation only if it has the deciding region's state of the key, and every write that
another region has made or can still make under the previous reservation.
"""

from __future__ import annotations

from dataclasses import replace

from dwd.base import gates
from dwd.base.crdt.clock import region_of
from dwd.base.crdt.register import NO_DOT, Register
from dwd.base.errors import Conflict, Unavailable
from dwd.base.ids import CONTROL_GROUP, Stamp
from dwd.base.regions import Federation, Region
from dwd.base.versions import RESERVED, REVOKED
from dwd.meta.core.command_versions import version_needed_error
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.commands import RESERVATION_LOST, MergeRemote, ReserveKey
from dwd.meta.core.shard.replication.entries import make_not_replicated_error
from dwd.meta.core.shard.replication.queries import GetKeyState, KeyStateAnswer
from dwd.meta.core.shard.replication.rows import HERE, Slot
from dwd.objects.context import Context, propose
from dwd.regions.conditional.core.key_states import find_missing, is_spent
from dwd.regions.conditional.core.role import find_decider
from dwd.regions.conditional.handover import Handover
from dwd.regions.conditional.messages import AskHolder, AskToReserve, ReservationAnswer
from dwd.regions.membership.ports import Links
from dwd.regions.replication.quorum import read_key_state
from dwd.regions.replication.receiver import find_entries
from dwd.regions.replication.shard_config import require_holders

SERVE_SECONDS = 5.0


class Decider:
    """Answers `AskToReserve` and `AskHolder`, for other regions and for this one."""

    def __init__(self, context: Context, handover: Handover) -> None:
        self._context, self._handover = context, handover
        self._meta = context.meta

    def serve(self, links: Links) -> None:
        """Registers the handlers for other regions."""
        links.serve(AskToReserve, self.reserve)
        links.serve(AskHolder, self.report)

    async def reserve(self, asking: Region, request: AskToReserve) -> ReservationAnswer:
        """Grants a reservation, or says what the caller must do first.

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
        missing = find_missing(request.state, await read_key_state(self._meta, query, deadline=deadline))
        if missing or rival is not None or not request.is_wanted:
            return ReservationAnswer(missing=missing, rival=rival)

        def build_command(current: BucketRow) -> ReserveKey:
            return ReserveKey(
                bucket=row.name,
                key=query.key,
                bucket_epoch=current.epoch,
                revision=federation.charter.revision,
                holder=asking.number,
                base=request.state.newest,
                settled=settled,
            )

        try:
            receipt = await propose(self._context, row, build_command, deadline=deadline)
        except Conflict as error:
            if error.code != RESERVATION_LOST:
                raise
            return ReservationAnswer()
        return ReservationAnswer(granted=Stamp(receipt.count))

    async def report(self, asking: Region, request: AskHolder) -> KeyStateAnswer:
        """Returns this region's versions of the key. After a revocation, they include every write under it."""
        query, deadline = request.query, self._context.clock.monotonic() + SERVE_SECONDS
        _, row = self._find_bucket(asking, query)
        if request.revoke:
            command = MergeRemote(
                bucket=row.name,
                key=query.key,
                bucket_epoch=row.epoch,
                created=row.created,
                versioning=row.versioning,
                slot=REVOKED,
                register=Register(dot=request.revoke, deleted=True),
                source=HERE,
                vouched=request.revoke,
            )
            await self._meta.keyed(command, deadline=deadline)
        return await read_key_state(self._meta, query, deadline=deadline)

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
        if is_spent(reserved, request.state.entries, row.versioning):
            return reserved.dot, None
        later = await read_key_state(self._meta, replace(request.query, floor=base), deadline=deadline)
        return (reserved.dot, None) if is_spent(reserved, later.entries, row.versioning) else (NO_DOT, reserved)

    def _find_bucket(self, asking: Region, query: GetKeyState) -> tuple[Federation, BucketRow]:
        view = self._meta.view
        federation, row = view.federation(), view.bucket(query.bucket)
        if federation is None or row is None or not query.identity or view.shared_bucket_id(row.name) != query.identity:
            raise make_not_replicated_error(query.bucket)
        require_holders(view, row.name, asking)
        return federation, row
