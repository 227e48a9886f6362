"""Lists, pauses and throttles background workers, on one node or on all."""

from dataclasses import asdict
from typing import Any

from dwd.api.admin.context import PEER_SECONDS, AdminContext
from dwd.api.admin.rpc.base import call_nodes
from dwd.base.errors import DeadlineExceeded, DwError, InvalidArgument, OutcomeUnknown, Unavailable
from dwd.base.ids import NodeId, hex_id
from dwd.meta.core.control.lookup import resolve_node
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import admin_pb2_grpc
from dwd.runtime.concurrency import map_concurrent
from dwd.runtime.pacing import PACE_FULL, PACE_MAX


async def list_workers(context: AdminContext, *, local: bool) -> pb.ListWorkersReply:
    """Lists the workers of every node that responds, or with `local` only this node's."""
    result = pb.ListWorkersReply(
        workers=[
            pb.WorkerInfo(
                node=hex_id(context.node),
                name=status.name,
                state=status.state.value,
                runs=status.runs,
                last_error=status.last_error if status.failures_in_row else "",
                pace=status.pace,
            )
            for status in context.workers.snapshot()
        ],
        gateway_workers=[
            pb.GatewayWorkerInfo(node=hex_id(context.node), **dict[str, Any](asdict(worker), state=worker.state.value))
            for worker in context.gateway_workers()
        ],
    )
    if local:
        return result
    request = pb.ListWorkersRequest(local=True)
    nodes = context.meta.view.topology().nodes
    replies = await call_nodes(context, lambda to: admin_pb2_grpc.AdminStub(to).ListWorkers, request, result)
    for reply in replies.values():
        if reply is not result:
            result.MergeFrom(reply)
    result.unreachable.extend(row.name for row in nodes if row.node not in replies)
    return result


async def set_worker(context: AdminContext, request: pb.SetWorkerRequest) -> pb.SetWorkerReply:
    """Pauses, resumes or throttles a worker on the named node, or on all. Raises InvalidArgument or NotFound.

    If a node does not respond, the others are still changed, and then Unavailable is raised.
    """
    if request.HasField("pace") and not PACE_FULL <= request.pace <= PACE_MAX:
        raise InvalidArgument(
            "worker.bad_pace", f"the pace must be between {PACE_FULL:g} and {PACE_MAX:g}, not {request.pace:g}"
        )
    topology = context.meta.view.topology()
    chosen = [resolve_node(topology, request.node)] if request.node else topology.nodes
    outcomes = await map_concurrent(chosen, lambda row: _set_worker_on_node(context, row.node, request))
    changed = sum(outcome for outcome in outcomes if isinstance(outcome, int))
    failed = [(row, error) for row, error in zip(chosen, outcomes, strict=True) if isinstance(error, DwError)]
    for _, error in failed:
        if not isinstance(error, Unavailable | DeadlineExceeded | OutcomeUnknown):
            raise error
    if failed:
        names = ", ".join(row.name for row, _ in failed)
        raise Unavailable(
            "worker.not_everywhere",
            f"changed on {changed} of {len(chosen)} nodes; no response from {names}",
            hint="retry when those nodes are reachable; the other nodes keep the change",
        ) from failed[0][1]
    return pb.SetWorkerReply(changed=changed)


async def _set_worker_on_node(context: AdminContext, node: NodeId, request: pb.SetWorkerRequest) -> int | DwError:
    node_request = pb.SetWorkerRequest()
    node_request.CopyFrom(request)
    node_request.node = hex_id(node)
    try:
        if node == context.node:
            _set_local_worker(context, request)
            return 1
        stub = admin_pb2_grpc.AdminStub(context.channels.to(node))
        return (await call(stub.SetWorker, node_request, seconds=PEER_SECONDS, mutation=True)).changed
    except DwError as error:
        return error


def _set_local_worker(context: AdminContext, request: pb.SetWorkerRequest) -> None:
    if request.HasField("pace"):
        context.workers.set_pace(request.name, request.pace)
    if request.HasField("paused"):
        if request.paused:
            context.workers.pause(request.name)
        else:
            context.workers.resume(request.name)
