"""The Operators service, which adds, lists and revokes operators, and issues their certificates.

It converts gRPC messages, and delegates the work to `dwd.api.admin.operators`.
"""

from dwd.api.admin import operators
from dwd.api.admin.context import AdminContext
from dwd.api.admin.emergency_operators import EmergencyOperators
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.scopes import scope_of
from dwd.api.plugins.access import role_name
from dwd.base.ids import hex_id, stamp_ms
from dwd.meta.core.control.rows import OperatorRow
from dwd.net.pki.renewal import Alarm
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import operators_pb2 as pb
from dwd.pb.admin.v1 import operators_pb2_grpc


class OperatorsServicer(Servicer, operators_pb2_grpc.OperatorsServicer):
    def __init__(self, context: AdminContext, emergency: EmergencyOperators | None = None) -> None:
        super().__init__(context)
        self._emergency = emergency

    async def AddOperator(self, request: pb.AddOperatorRequest, context: Context) -> pb.IssuedOperator:
        issued = await operators.add_operator(
            self._context,
            request.name,
            operators.parse_role(request.role),
            request.certificate_request,
            added_by=str(peer_of(context)),
            buckets=request.buckets,
        )
        return self._describe_issued(issued)

    async def ListOperators(self, request: pb.ListOperatorsRequest, context: Context) -> pb.ListOperatorsReply:
        listing, now = await operators.list_operators(self._context), self._context.clock.unix_ms()
        infos = [self._describe_operator(row, now) for row in listing.operators]
        return pb.ListOperatorsReply(operators=infos, known=listing.known, now_unix_ms=now)

    async def RenewOperator(self, request: pb.RenewOperatorRequest, context: Context) -> pb.IssuedOperator:
        return self._describe_issued(
            await operators.renew_operator(self._context, peer_of(context), request.certificate_request)
        )

    async def RevokeOperator(self, request: pb.RevokeOperatorRequest, context: Context) -> pb.OperatorInfo:
        row = await operators.revoke_operator(self._context, request.name, by=str(peer_of(context)))
        return operator_info(row, self._context.clock.unix_ms())

    async def WhoAmI(self, request: pb.WhoAmIRequest, context: Context) -> pb.WhoAmIReply:
        peer = peer_of(context)
        return pb.WhoAmIReply(
            name=peer.name,
            role=role_name(self._context.role_of(peer)),
            ends_unix_ms=peer.expires_unix_ms,
            cluster_id=self._context.cluster,
            now_unix_ms=self._context.clock.unix_ms(),
        )

    async def IssueOperator(self, request: pb.AddOperatorRequest, context: Context) -> pb.IssuedOperator:
        """Issues a new certificate to an operator whose certificate has expired or was lost."""
        peer, csr = peer_of(context), request.certificate_request
        return self._describe_issued(
            await operators.issue_operator(self._context, peer, request.name, request.role, csr, self._emergency)
        )

    def _describe_operator(self, row: OperatorRow, now_ms: int) -> pb.OperatorInfo:
        info = operator_info(row, now_ms)
        info.buckets.extend(scope_of(self._context.meta.view, row.name, row.key))
        return info

    def _describe_issued(self, issued: operators.Issued) -> pb.IssuedOperator:
        cluster = issued.topology.cluster
        return pb.IssuedOperator(
            operator=self._describe_operator(issued.row, self._context.clock.unix_ms()),
            certificate=issued.certificate,
            authority=issued.authority,
            local_until_unix_ms=issued.local_until_unix_ms,
            cluster_name=cluster.name if cluster is not None else "",
            nodes=[
                pb.Place(
                    id=hex_id(row.node),
                    name=row.name,
                    grpc=row.addresses.grpc,
                    s3=row.addresses.s3,
                    admin=row.addresses.admin,
                )
                for row in issued.topology.nodes
            ],
        )


def operator_info(row: OperatorRow, now_ms: int) -> pb.OperatorInfo:
    alarm = operators.get_operator_expiry_alarm(row, now_ms)
    return pb.OperatorInfo(
        name=row.name,
        role=role_name(row.role),
        state=operators.get_operator_state(row, now_ms),
        ends_unix_ms=row.expires_unix_ms,
        created_unix_ms=stamp_ms(row.created),
        changed_unix_ms=stamp_ms(row.changed),
        added_by=row.added_by,
        key=row.key.hex(),
        alarm="" if alarm is Alarm.NONE else alarm.name.lower(),
    )
