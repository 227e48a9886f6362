"""Serves the SQL table `ledger`, which lists each node's repairs, newest first."""

from collections.abc import AsyncGenerator, Iterable

from dwd.api.admin.rpc.healing import call_with_peer_timeout, list_local_repairs, wanted_repairs
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import NodeId
from dwd.blocks.healing.repair_log import LIMIT_MAX, RepairState
from dwd.features.context import FeatureContext
from dwd.features.sql.core.errors import unreachable_nodes_error
from dwd.features.sql.core.pages import Row
from dwd.features.sql.core.ranges import ranges_contain
from dwd.features.sql.core.scans import Scan
from dwd.pb.admin.v1 import heal_pb2 as pb
from dwd.pb.admin.v1 import heal_pb2_grpc


async def repair_rows(context: FeatureContext, scan: Scan) -> AsyncGenerator[Iterable[Row]]:
    """Yields each node's repairs in pages.

    Raises Unavailable if a node that matches the filter does not respond. It also raises if a node's pages do not
    advance.
    """
    (since, until), nodes = scan.period(), scan.ranges("node")
    state = scan.only("state") if scan.only("state") in {known.value for known in RepairState} else ""
    for node in context.meta.view.topology().nodes:
        request = pb.ListRepairsRequest(local=True, state=state, bucket=scan.only("bucket"), limit=LIMIT_MAX)
        request.before_ms = until if ranges_contain(nodes, node.name) else since
        while since < request.before_ms:
            repairs = (await _fetch_repairs(context, node.node, node.name, request)).repairs
            # A full page may end among the repairs of one millisecond, so the next page has all of those.
            edge = repairs[-1].at_ms + 1 if len(repairs) == LIMIT_MAX else since
            if edge >= request.before_ms:  # the same page would come again
                message = f"node {node.name} has more repairs in one millisecond than a page holds"
                raise Unavailable("sql.node_silent", message, hint="add a condition on the bucket or the state")
            yield [_to_row(repair, node.name) for repair in repairs if edge <= repair.at_ms < request.before_ms]
            request.before_ms = edge


async def _fetch_repairs(
    context: FeatureContext, node: NodeId, name: str, request: pb.ListRepairsRequest
) -> pb.ListRepairsReply:
    if node == context.node:
        return await list_local_repairs(context, wanted_repairs(request))
    try:
        reply: pb.ListRepairsReply = await call_with_peer_timeout(
            heal_pb2_grpc.HealingStub(context.channels.to(node)).ListRepairs, request
        )
    except DwError as error:
        raise unreachable_nodes_error([name]) from error
    return reply


def _to_row(repair: pb.Repair, node: str) -> Row:
    return {
        "time": repair.at_ms,
        "node": node,
        "block": repair.block,
        "shard": repair.group,
        "bucket": repair.bucket,
        "key": repair.key,
        "state": repair.state,
        "cause": repair.cause,
        "reason": repair.reason or None,
        "margin": repair.margin,
        "decoded": repair.decoded,
        "read_from": tuple(fragment.device for fragment in repair.read),
        "written_to": tuple(fragment.device for fragment in repair.written),
        "read_bytes": repair.read_bytes,
        "written_bytes": repair.written_bytes,
        "waited_ms": repair.waited_ms,
        "took_ms": repair.took_ms,
        "tries": repair.tries,
    }
