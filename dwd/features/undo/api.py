"""The Undo gRPC service, which names all the keys of an undo's plan."""

from dwd.api.admin.rpc.base import Context
from dwd.base.crdt.clock import SKEW_MS_MAX
from dwd.base.errors import InvalidArgument
from dwd.features.backup.wiring import instant_restores
from dwd.features.context import FeatureContext
from dwd.features.undo.planner import list_decisions
from dwd.features.undo.spec import parse_spec
from dwd.pb.admin.v1 import undo_pb2 as pb
from dwd.pb.admin.v1 import undo_pb2_grpc


class UndoServicer(undo_pb2_grpc.UndoServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    async def ListUndoKeys(self, request: pb.ListUndoKeysRequest, context: Context) -> pb.ListUndoKeysReply:
        scope = {"bucket": request.bucket, "prefix": request.prefix}  # access checks and the audit log read these
        if scope.keys() & set(request.arguments):
            raise InvalidArgument("undo.arguments", "give the bucket and the prefix as fields, not as arguments")
        spec = parse_spec({**request.arguments, **scope}, self._context.clock.unix_ms() + SKEW_MS_MAX)
        page = await list_decisions(instant_restores(self._context).sources, spec, request.after)
        keys = (pb.UndoKey(key=decision.key, outcome=decision.outcome) for decision in page.decisions)
        return pb.ListUndoKeysReply(keys=keys, next_after="" if page.is_last else page.after)
