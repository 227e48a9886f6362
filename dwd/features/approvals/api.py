"""The Approvals service, which lists, approves and cancels requests for destructive operations."""

from dataclasses import replace

from dwd.api.admin.rpc.base import Context
from dwd.base.errors import Conflict, PermissionDenied
from dwd.base.json_form import from_json
from dwd.features.approvals.core.operation import Operation, State
from dwd.features.approvals.identities import name_caller, read_identities
from dwd.features.approvals.messages import CancelOperation
from dwd.features.approvals.store import LOCAL, OperationStore
from dwd.features.context import FeatureContext
from dwd.net.middleware.current import get_current_request
from dwd.net.middleware.request import Interface
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import approvals_pb2 as pb
from dwd.pb.admin.v1 import approvals_pb2_grpc
from dwd.regions.approval_delay import read_delay_seconds


class ApprovalsServicer(approvals_pb2_grpc.ApprovalsServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context, self._view, self._store = context, context.meta.view, OperationStore(context)

    async def ListApprovals(self, request: pb.ListApprovalsRequest, context: Context) -> pb.ListApprovalsReply:
        await self._store.refresh()
        now = self._context.clock.unix_ms()
        operations = [kept.value for kept in self._store.list_all() if request.all or kept.value.is_open(now)]
        operations.sort(key=lambda operation: operation.requested_unix_ms)
        return pb.ListApprovalsReply(
            approvals=map(self._describe, operations), delay_seconds=read_delay_seconds(self._view)
        )

    async def GetApproval(self, request: pb.ApprovalRequest, context: Context) -> pb.Approval:
        return self._describe((await self._store.find(request.id)).value)

    async def GrantApproval(self, request: pb.ApprovalRequest, context: Context) -> pb.Approval:
        kept = await self._store.find(request.id)
        operation, approver = kept.value, name_caller(self._view, str(peer_of(context)))
        self._store.require_open(operation)
        if not kept.name.startswith(LOCAL):  # one person often has a certificate for each region
            message = f"request {operation.id} was made in region {operation.origin}"
            raise Conflict("approval.other_region", message, hint="approve it there")
        reason = read_identities(self._view).explain_refusal(approver, operation)
        if get_current_request().door is Interface.RUNBOOK:
            reason = "the requester could have written this runbook"
        if reason:
            message = f"{approver} cannot approve request {operation.id}: {reason}"
            raise PermissionDenied("approval.not_independent", message, hint="ask another admin, or wait for the delay")
        if not operation.approved_by:
            operation = await self._store.save(replace(operation, state=State.READY, approved_by=approver))
        return self._describe(operation)

    async def CancelApproval(self, request: pb.ApprovalRequest, context: Context) -> pb.Approval:
        kept = await self._store.find(request.id)
        by, federation = name_caller(self._view, str(peer_of(context))), self._view.federation()
        if federation is None or kept.name.startswith(LOCAL):
            return self._describe(await self._store.cancel(kept.value, by))
        region, message = federation.charter.region_by_name(kept.value.origin), CancelOperation(id=request.id, by=by)
        receipt = await self._context.regions.links.ask(region, message, deadline=self._context.deadline())
        return self._describe(from_json(Operation, receipt.operation))

    def _describe(self, operation: Operation) -> pb.Approval:
        return pb.Approval(
            id=operation.id,
            origin=operation.origin,
            who=operation.who,
            what=operation.what,
            details=operation.details,
            state=operation.state_at(self._context.clock.unix_ms()),
            requested_unix_ms=operation.requested_unix_ms,
            ready_unix_ms=operation.ready_unix_ms,
            approved_by=operation.approved_by,
            cancelled_by=operation.cancelled_by,
        )
