"""Serves the SQL table `ledger`, which lists each node's repairs, newest first."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable

from dwd.api.admin.rpc.healing import call_quickly, repairs_here, wanted_repairs
from dwd.base.errors import DwError
from dwd.base.ids import NodeId
from dwd.blocks.healing.repair_log import LIMIT_MAX, RepairState
from dwd.features.context import FeatureContext
from dwd.features.sql.core.errors import silent
from dwd.features.sql.core.pages import Row
from dwd.features.sql.core.ranges import holds
from dwd.features.sql.core.scans import Scan
from dwd.objects.context import upgrade_under_way
from dwd.pb.admin.v1 import heal_pb2 as pb
from dwd.pb.admin.v1 import heal_pb2_grpc


async def repair_rows(context: FeatureContext, scan: Scan) -> AsyncGenerator[Iterable[Row], None]:
    """Raises Unavailable if a node that the filter admits does not answer, or cannot give more than its first page."""
    (since, until), nodes = scan.period(), scan.ranges("node")
    state = scan.only("state") if scan.only("state") in {one.value for one in RepairState} else ""
    for node in context.meta.view.topology().nodes:
        asked = pb.ListRepairsRequest(local=True, state=state, bucket=scan.only("bucket"), limit=LIMIT_MAX)
        asked.before_ms = until if holds(nodes, node.name) else since
        while since < asked.before_ms:
            repairs = (await _ask(context, node.node, node.name, asked)).repairs
            # A full page may end among the repairs of one millisecond, so the next page has all of those.
            edge = repairs[-1].at_ms + 1 if len(repairs) == LIMIT_MAX else since
            if edge >= asked.before_ms:  # a daemon of an earlier release gives its first page again and again
                raise upgrade_under_way()
            yield [_row(one, node.name) for one in repairs if edge <= one.at_ms < asked.before_ms]
            asked.before_ms = edge


async def _ask(context: FeatureContext, node: NodeId, name: str, asked: pb.ListRepairsRequest) -> pb.ListRepairsReply:
    if node == context.node:
        return await repairs_here(context, wanted_repairs(asked))
    try:
        reply: pb.ListRepairsReply = await call_quickly(
            heal_pb2_grpc.HealingStub(context.channels.to(node)).ListRepairs, asked
        )
    except DwError as error:
        raise silent([name]) from error
    return reply


def _row(repair: pb.Repair, node: str) -> Row:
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
        "read_from": tuple(one.device for one in repair.read),
        "written_to": tuple(one.device for one in repair.written),
        "read_bytes": repair.read_bytes,
        "written_bytes": repair.written_bytes,
        "waited_ms": repair.waited_ms,
        "took_ms": repair.took_ms,
        "tries": repair.tries,
    }
