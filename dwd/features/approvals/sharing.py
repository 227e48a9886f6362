"""Sends this region's destructive operations and its delay to the other regions, and receives theirs."""

from contextlib import suppress
from dataclasses import replace

from dwd.base.errors import Conflict, DwError, InvalidArgument, PermissionDenied
from dwd.base.ids import CONTROL_GROUP
from dwd.base.json_form import from_json, to_json
from dwd.base.regions import Region, RegionState
from dwd.base.units import KIB
from dwd.features.approvals.core.operation import USABLE_MS, Operation
from dwd.features.approvals.messages import ApprovalReceipt, CancelOperation, ShareApprovalDelay, ShareOperation
from dwd.features.approvals.store import LOCAL, OperationStore, fit_text
from dwd.features.context import FeatureContext
from dwd.meta.records import Records
from dwd.regions.approval_delay import ACTIVATION, DELAY, DELAY_SECONDS_MAX, PEER_DELAYS, PeerDelay
from dwd.regions.membership.ports import UNKNOWN_METHOD, Ask
from dwd.runtime.concurrency import fan_out
from dwd.runtime.worker import UNTIL_CHANGE, Progress

SEND_SECONDS = 3.0
OPERATION_BYTES_MAX = 4 * KIB
RESEND_SECONDS = 600.0
"""How often the delay is sent again, for a region that was restored from an older state."""
_FINAL_ERRORS = frozenset({UNKNOWN_METHOD, "federation.removed", "federation.stranger"})


class Sharing:
    """A worker that runs on the control group's leader. An unreachable region is retried, and holds up no other."""

    name = "approvals.share"
    idle_seconds = 5.0

    def __init__(self, context: FeatureContext) -> None:
        self._context, self._view, self._store = context, context.meta.view, OperationStore(context)
        self._sent_delays: dict[int, tuple[int, float]] = {}
        """The delay that each region has confirmed, and when it did."""
        self.quiet_seconds = 0.0

    async def work(self) -> Progress:
        federation, self.quiet_seconds = self._view.federation(), UNTIL_CHANGE
        if federation is None or not self._context.meta.leads(CONTROL_GROUP):
            self._sent_delays.clear()
            return Progress.IDLE
        others = [region for region in federation.charter.regions if region.number != federation.own.number]
        if len(await fan_out(others, self._update_region)) < len(others):
            self.quiet_seconds = 0.0
        return Progress.IDLE

    async def broadcast(self, message: Ask[ApprovalReceipt]) -> None:
        """Makes one attempt to reach each other region now."""
        federation = self._view.federation()
        await fan_out(federation.other_regions() if federation else (), lambda region: self._send(region, message))

    async def receive_operation(self, sender: Region, message: ShareOperation) -> ApprovalReceipt:
        if len(message.operation) > OPERATION_BYTES_MAX:
            raise InvalidArgument("approval.too_long", "the operation's record is too large")
        operation = replace(from_json(Operation, message.operation), origin=sender.name, recipients=(), unsent=())
        await self._store.put_if_newer(str(sender.number), operation)
        return ApprovalReceipt()

    async def receive_delay(self, sender: Region, message: ShareApprovalDelay) -> ApprovalReceipt:
        records = Records(PEER_DELAYS, PeerDelay, meta=self._context.meta, clock=self._context.clock)
        delay, old = PeerDelay(seconds=min(message.seconds, DELAY_SECONDS_MAX)), await records.find(sender.cluster)
        if delay != (old.value if old else PeerDelay()):
            await self._store.prepare_activation()
            await records.put(sender.cluster, delay)
        return ApprovalReceipt()

    async def receive_cancellation(self, sender: Region, message: CancelOperation) -> ApprovalReceipt:
        kept = await self._store.find(message.id)
        if sender.witness or not kept.name.startswith(LOCAL):
            hint = f"cancel it in region {kept.value.origin}"
            raise PermissionDenied("approval.other_region", f"{sender.name} cannot cancel this request", hint=hint)
        cancelled = await self._store.cancel(kept.value, fit_text(f"{message.by} in {sender.name}"))
        return ApprovalReceipt(operation=to_json(cancelled))

    async def _update_region(self, region: Region) -> None:
        is_removed, now = region.state is RegionState.REMOVED, self._context.clock.unix_ms()
        for kept in self._store.list_from():
            operation = kept.value
            if region.number not in operation.unsent or (is_removed and now > operation.changed_unix_ms + USABLE_MS):
                continue
            await self._send(region, ShareOperation(operation=to_json(operation)))
            unsent = tuple(number for number in operation.unsent if number != region.number)
            with suppress(Conflict):  # the change that came between wakes the worker again
                await self._store.records.put(kept.name, replace(operation, unsent=unsent), expected=kept.revision)
        if not is_removed and self._view.has_records(ACTIVATION):
            await self._send_delay(region)

    async def _send_delay(self, region: Region) -> None:
        seconds, now = DELAY.effective_value(self._view.topology()) or 0, self._context.clock.monotonic()
        confirmed, confirmed_at = self._sent_delays.get(region.number, (None, 0.0))
        if confirmed != seconds or now > confirmed_at + RESEND_SECONDS:
            await self._store.refresh()  # a deposed leader must not send an old value
            seconds = DELAY.effective_value(self._view.topology()) or 0
            await self._send(region, ShareApprovalDelay(seconds=seconds))
            self._sent_delays[region.number] = seconds, now

    async def _send(self, region: Region, message: Ask[ApprovalReceipt]) -> None:
        try:
            await self._context.regions.links.ask(region, message, deadline=self._context.deadline(SEND_SECONDS))
        except DwError as error:
            if error.code not in _FINAL_ERRORS:
                raise
