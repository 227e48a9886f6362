"""The Healing service, which reports on the repair of degraded blocks and controls it.

Each node reports on the shards that it leads. The node that received the call sums these reports.
"""

import asyncio
from collections.abc import Iterable, Sequence
from string import hexdigits
from typing import Any

from dwd.api.admin.context import PEER_SECONDS, AdminContext
from dwd.api.admin.filters import make_filter_error, parse_bucket_filter
from dwd.api.admin.rpc.base import Context, Servicer, call_nodes
from dwd.api.admin.rpc.cluster_health import format_shard_list
from dwd.api.admin.rpc.damaged import list_damaged
from dwd.api.admin.rpc.outdated_counts import LeaderReport, list_outdated_shards
from dwd.api.admin.rpc.protection import report_local_protection, sum_protection
from dwd.api.admin.rpc.redundancy import count_bucket_redundancy, encode_redundancy, local_redundancy, survival
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.api.admin.why.explanation import RECOVER
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.estimates import Work
from dwd.base.ids import BlockId, DeviceId, GroupId, hex_id
from dwd.base.units import counted
from dwd.blocks.healing.core.heal_settings import EXPOSURE_MINUTES, PACE
from dwd.blocks.healing.core.needs import Cause, Urgency
from dwd.blocks.healing.core.repair_time import (
    REPAIR_SPEED,
)
from dwd.blocks.healing.heal_queue import DeferredRepair
from dwd.blocks.healing.repair_log import LIMIT_MAX, Entry, RepairFilter, RepairState
from dwd.blocks.placement.stored import count_single_copy_buckets
from dwd.blocks.placement.topology import DeviceHealth
from dwd.meta.core.control.rows import NodeRow
from dwd.net.rpc.calls import call
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import heal_pb2 as pb
from dwd.pb.admin.v1 import heal_pb2_grpc

PARKED_SHOWN_MAX = 20
"""The most deferred repairs that a status reply lists. It limits each node's reply, and also the combined reply."""
AUTO = "auto"


class HealingServicer(Servicer, heal_pb2_grpc.HealingServicer):
    async def HealStatus(self, request: pb.HealStatusRequest, context: Context) -> pb.HealStatusReply:
        if request.local:
            return get_local_heal_status(self._context)
        return await fetch_heal_status(self._context)

    async def BucketHolding(self, request: pb.BucketHoldingRequest, context: Context) -> pb.BucketHoldingReply:
        """Reports how many device losses a bucket's blocks can survive."""
        own = local_redundancy(self._context, request.bucket)
        if request.local:
            return own
        local_request = pb.BucketHoldingRequest(bucket=request.bucket, local=True)
        answers = await call_on_all_nodes(self._context, "BucketHolding", local_request, own)
        shards = [survival(shard) for _, answer in answers if answer is not None for shard in answer.shards]
        redundancy = await count_bucket_redundancy(
            self._context, request.bucket, shards, silent=_list_unreachable(answers)
        )
        if not redundancy.unknown and redundancy.blocks and _has_silent_devices(self._context, answers):
            redundancy.unknown = f"no response from {', '.join(_list_unreachable(answers))}"
        return encode_redundancy(request.bucket, redundancy)

    async def ListRepairs(self, request: pb.ListRepairsRequest, context: Context) -> pb.ListRepairsReply:
        criteria = wanted_repairs(request)
        local = await list_local_repairs(self._context, criteria)
        if request.local:
            return local
        local_request = pb.ListRepairsRequest()
        local_request.CopyFrom(request)
        local_request.local = True
        answers = await call_on_all_nodes(self._context, "ListRepairs", local_request, local)
        repairs = [repair for _, answer in answers if answer is not None for repair in answer.repairs]
        repairs.sort(key=lambda repair: -repair.at_ms)
        return pb.ListRepairsReply(repairs=repairs[: criteria.limit], unreachable=_list_unreachable(answers))

    async def ListDamaged(self, request: pb.ListDamagedRequest, context: Context) -> pb.ListDamagedReply:
        return await list_damaged(self._context, request, self._context.role_of(peer_of(context)))

    async def RetryRepairs(self, request: pb.RetryRepairsRequest, context: Context) -> pb.RetryRepairsReply:
        block = _parse_block_id(request.block) if request.block else None
        own = pb.RetryRepairsReply(retried=self._context.healing.queue.retry_deferred(block))
        if request.local:
            return own
        local_request = pb.RetryRepairsRequest(local=True, block=request.block)
        answers = await call_on_all_nodes(self._context, "RetryRepairs", local_request, own)
        reply = pb.RetryRepairsReply(
            retried=sum(answer.retried for _, answer in answers if answer is not None),
            unreachable=_list_unreachable(answers),
        )
        if block is not None and not reply.retried:
            raise NotFound("heal.not_parked", f"block {request.block} has no deferred repair on any reachable node")
        return reply

    async def SetHealing(self, request: pb.SetHealingRequest, context: Context) -> pb.SetHealingReply:
        """Sets the repair pace and the target for how long a block may stay one failure away from being unreadable."""
        requested = []
        if request.HasField("pace"):
            requested.append(parse_edit(PACE, None if request.pace == AUTO else request.pace, code="heal.bad_pace"))
        if request.HasField("exposure_minutes"):
            requested.append(parse_edit(EXPOSURE_MINUTES, str(request.exposure_minutes), code="heal.bad_objective"))
        await change(self._context, requested, by=str(peer_of(context)))
        topology = self._context.meta.view.topology()
        return pb.SetHealingReply(
            pace=PACE.kind.store(PACE.effective_value(topology)),
            exposure_minutes=EXPOSURE_MINUTES.effective_value(topology),
        )


async def fetch_heal_status(context: AdminContext) -> pb.HealStatusReply:
    """Fetches the repair status of all nodes concurrently and sums it."""
    request = pb.HealStatusRequest(local=True)
    answers = await call_on_all_nodes(context, "HealStatus", request, get_local_heal_status(context))
    total = sum_heal_status(context, answers)
    total.single_copy_buckets = count_single_copy_buckets(context.meta.view, context.topology)
    replies = [answer for _, answer in answers if answer is not None]
    if total.HasField("degraded") and all(reply.HasField("stored") for reply in replies):
        total.stored.CopyFrom(sum_protection([reply.stored for reply in replies]))
    return total


def get_local_heal_status(context: AdminContext) -> pb.HealStatusReply:
    """Returns the cached repair status of the shards that this node leads."""
    healing, now = context.healing, context.clock.monotonic()
    counting, healed = healing.walker.sum_counts(), healing.worker.healed
    rate_bytes, rate_blocks = healed.rate(now)
    walks, rows = healing.walker.get_scan_progress()
    led = [group for group in context.meta.shards() if context.meta.leads(group)]
    reply = pb.HealStatusReply(
        blocks=counting.blocks,
        degraded=counting.degraded,
        at_risk=counting.at_risk,
        waiting=counting.waiting,
        waiting_for_space=counting.waiting_for_space,
        stranded=counting.stranded,
        exposed=len(counting.exposed),
        oldest_exposed_ms=min(counting.exposed.values(), default=0),
        rate_bytes=rate_bytes,
        rate_blocks=rate_blocks,
        parked_count=len(healing.queue.parked),
        moves_held=healing.queue.moves_held,
        healed_blocks=healed.blocks,
        written_bytes=healed.written_bytes,
        read_bytes=healed.read_bytes,
        failures=healed.failures,
        stored=report_local_protection(context),
    )
    reply.nodes.add(
        id=hex_id(context.node),
        state="up",
        shards_led=len(led),
        queued=len(healing.queue),
        parked=len(healing.queue.parked),
        walks=walks,
        rows_walked=rows,
        rate_bytes=rate_bytes,
        rate_blocks=rate_blocks,
        shards=led,
    )
    reply.uncounted_shards.extend(healing.walker.list_uncounted_shards())
    if reply.uncounted_shards and (todo := healing.walker.estimate_todo()) is not None:
        reply.estimated_todo.blocks, reply.estimated_todo.bytes = round(todo.objects), round(todo.bytes)
    for urgency, amount in sorted(counting.todo.items()):
        reply.classes.add(name=urgency.name.lower(), blocks=amount.blocks, bytes=amount.bytes)
    local = {view.device for view in context.topology.devices().values() if view.node == context.node}
    for device in sorted({*counting.outgoing, *counting.incoming, *local}):
        out, into = counting.outgoing.get(device), counting.incoming.get(device)
        reply.devices.add(
            device=hex_id(device),
            node=_find_device_node(context, device),
            out_fragments=out.blocks if out else 0,
            out_bytes=out.bytes if out else 0,
            in_fragments=into.blocks if into else 0,
            in_bytes=into.bytes if into else 0,
            pace_bytes=healing.pacing.rate_of(device) if device in local else 0.0,
        )
    longest = sorted(healing.queue.parked.values(), key=lambda parked: parked.since_ms)
    reply.parked.extend(_describe_deferred(context, parked, now) for parked in longest[:PARKED_SHOWN_MAX])
    return reply


def sum_heal_status(
    context: AdminContext, answers: Iterable[tuple[NodeRow, pb.HealStatusReply | None]]
) -> pb.HealStatusReply:
    """Sums the repair status of the nodes that responded."""
    topology, answers = context.meta.view.topology(), list(answers)
    total = pb.HealStatusReply(
        answered_by=hex_id(context.node),
        objective_minutes=EXPOSURE_MINUTES.effective_value(topology),
        pace=PACE.kind.store(PACE.effective_value(topology)),
        by_shard=True,
    )
    classes = {urgency.name.lower(): pb.HealClass(name=urgency.name.lower()) for urgency in Urgency}
    devices: dict[str, pb.HealDevice] = {}
    for row, answer in answers:
        if answer is None:
            total.nodes.add(id=hex_id(row.node), name=row.name, state="unreachable")
            continue
        answer.nodes[0].name = row.name
        total.moves_held |= answer.moves_held
        total.nodes.extend(answer.nodes)
        for name in _SUMMED:
            setattr(total, name, getattr(total, name) + getattr(answer, name))
        since = [time_ms for time_ms in (total.oldest_exposed_ms, answer.oldest_exposed_ms) if time_ms]
        total.oldest_exposed_ms = min(since, default=0)
        for summary in answer.classes:
            classes[summary.name].blocks += summary.blocks
            classes[summary.name].bytes += summary.bytes
        for device in answer.devices:
            device_total = devices.setdefault(device.device, pb.HealDevice(device=device.device, node=device.node))
            for name in _DEVICE_SUMMED:
                setattr(device_total, name, getattr(device_total, name) + getattr(device, name))
        total.parked.extend(answer.parked)
    shards, total.degraded_min = context.meta.shards(), total.degraded
    total.uncounted_shards.extend(_list_uncounted_shards(context, answers))
    total.unknown_shards.extend(_list_unreported_shards(shards, total.nodes))
    del total.parked[PARKED_SHOWN_MAX:]
    total.classes.extend(classes.values())
    total.devices.extend(devices[name] for name in sorted(devices))
    if total.unknown_shards or total.uncounted_shards or not shards:
        _clear_totals(total)
        _add_estimate_while_counting(total, [answer for _, answer in answers if answer is not None])
    else:
        total.todo_bytes = sum(summary.bytes for summary in total.classes)
        total.eta_seconds = _estimate_remaining_seconds(total, _sum_work(total.classes))
    _add_alarms(context, total)
    return total


_SUMMED = (
    "blocks",
    "degraded",
    "at_risk",
    "waiting",
    "waiting_for_space",
    "stranded",
    "exposed",
    "rate_bytes",
    "rate_blocks",
    "parked_count",
    "healed_blocks",
    "written_bytes",
    "read_bytes",
    "failures",
)
_DEVICE_SUMMED = ("out_fragments", "out_bytes", "in_fragments", "in_bytes", "pace_bytes")


def _list_uncounted_shards(
    context: AdminContext, answers: Sequence[tuple[NodeRow, pb.HealStatusReply | None]]
) -> list[int]:
    replies = [answer for _, answer in answers if answer is not None]
    reports = [
        LeaderReport(shards=reply.nodes[0].shards, blocks=reply.blocks, degraded=reply.degraded, stored=reply.stored)
        for reply in replies
    ]
    outdated = list_outdated_shards(reports, has_silent_devices=_has_silent_devices(context, answers))
    return sorted(outdated.union(*(reply.uncounted_shards for reply in replies)))


def _has_silent_devices(context: AdminContext, answers: Iterable[tuple[NodeRow, object | None]]) -> bool:
    """Returns whether a node did not respond although its devices still count as up."""
    silent = {row.node for row, answer in answers if answer is None}
    views = context.topology.devices().values() if silent else ()
    return any(view.node in silent and view.health is DeviceHealth.UP for view in views)


def _list_unreported_shards(shards: Iterable[GroupId], nodes: Iterable[pb.HealNode]) -> list[GroupId]:
    """Returns the shards that no node has reported on."""
    led = {group for node in nodes for group in node.shards}
    return [group for group in shards if group not in led]


def _clear_totals(total: pb.HealStatusReply) -> None:
    """Clears the totals, because a partial sum would be mistaken for a complete one."""
    total.ClearField("blocks")
    total.ClearField("degraded")
    total.ClearField("at_risk")
    total.ClearField("waiting")
    total.ClearField("waiting_for_space")
    total.ClearField("stranded")
    total.ClearField("exposed")


def _add_estimate_while_counting(total: pb.HealStatusReply, replies: Sequence[pb.HealStatusReply]) -> None:
    """Adds the extrapolated work and its time, if the leader of every uncounted shard has sent an estimate."""
    estimated = {group for reply in replies if reply.HasField("estimated_todo") for group in reply.uncounted_shards}
    if total.unknown_shards or not estimated or not estimated.issuperset(total.uncounted_shards):
        return
    parts = ([reply.estimated_todo] if reply.uncounted_shards else reply.classes for reply in replies)
    todo = sum(map(_sum_work, parts), Work())
    total.estimated_todo.blocks, total.estimated_todo.bytes = round(todo.objects), round(todo.bytes)
    if (seconds := _estimate_remaining_seconds(total, todo)) > 0:
        total.eta_seconds = seconds


def _sum_work(classes: Iterable[pb.HealClass]) -> Work:
    return sum((Work(objects=summary.blocks, bytes=summary.bytes) for summary in classes), Work())


def _estimate_remaining_seconds(total: pb.HealStatusReply, todo: Work) -> float:
    if not todo.bytes:
        return 0.0
    speed = REPAIR_SPEED.calibrate(Work(objects=total.rate_blocks, bytes=total.rate_bytes), seconds=1)
    return speed.estimate_seconds(todo) if speed is not None else -1.0


def _add_alarms(context: AdminContext, total: pb.HealStatusReply) -> None:
    age_ms = context.clock.unix_ms() - total.oldest_exposed_ms if total.oldest_exposed_ms else 0
    total.violated = age_ms > total.objective_minutes * 60_000
    if total.violated:
        total.alarms.append(
            f"{counted(total.exposed, 'block is', 'blocks are')} one failure away from being unreadable, the oldest "
            f"for {age_ms // 60_000} min (objective: {total.objective_minutes} min)"
        )
    total.alarms.extend(f"node {node.name or node.id} is not responding" for node in total.nodes if node.state != "up")
    if total.unknown_shards:
        total.alarms.append(
            f"repair status of {format_shard_list(total.unknown_shards)} is unknown: no leader is responding"
        )
        total.alarms.append(RECOVER)


async def list_local_repairs(context: AdminContext, wanted: RepairFilter) -> pb.ListRepairsReply:
    repairs = context.healing.ledger
    entries, now_ms = repairs.take(), context.clock.unix_ms()

    def flush_and_search() -> list[Entry]:
        repairs.flush(entries, now_ms)
        return repairs.find(wanted)

    matches = await asyncio.to_thread(flush_and_search)
    return pb.ListRepairsReply(repairs=[_describe_repair(context, entry) for entry in matches])


async def call_on_all_nodes[Reply](
    context: AdminContext, method: str, request: object, own: Reply
) -> list[tuple[NodeRow, Reply | None]]:
    """Calls a Healing method on all nodes. Returns each node's reply, or None if it did not respond in time."""
    rows = context.meta.view.topology().nodes
    replies = await call_nodes(context, lambda to: getattr(heal_pb2_grpc.HealingStub(to), method), request, own)
    return [(row, replies.get(row.node)) for row in rows]


async def call_with_peer_timeout(method: Any, request: Any) -> Any:
    return await call(method, request, seconds=PEER_SECONDS, mutation=False)


def _list_unreachable(answers: Iterable[tuple[NodeRow, object | None]]) -> list[str]:
    return [row.name or hex_id(row.node) for row, answer in answers if answer is None]


def wanted_repairs(request: pb.ListRepairsRequest) -> RepairFilter:
    """Builds a repair filter from the request. Raises InvalidArgument."""
    states, causes = {state.value for state in RepairState}, {cause.value for cause in Cause}
    if request.state and request.state not in states:
        raise InvalidArgument(
            "heal.bad_state", f"unknown state {request.state!r}: use one of {', '.join(sorted(states))}"
        )
    if request.cause and request.cause not in causes:
        raise InvalidArgument(
            "heal.bad_cause", f"unknown cause {request.cause!r}: use one of {', '.join(sorted(causes))}"
        )
    if request.block.strip(hexdigits):
        raise make_filter_error(f"{request.block[:40]!r} is not a valid block id prefix", "use hex digits only")
    limit = min(request.limit or 100, LIMIT_MAX)
    return RepairFilter(
        state=request.state,
        cause=request.cause,
        bucket=parse_bucket_filter(request.bucket),
        block=request.block.lower(),
        before_ms=request.before_ms,
        limit=limit,
    )


def _parse_block_id(text: str) -> BlockId:
    try:
        return BlockId(bytes.fromhex(text))
    except ValueError:
        raise InvalidArgument("heal.bad_block", f"a block id must be 32 hex digits, not {text[:80]!r}") from None


def _find_device_node(context: AdminContext, device: DeviceId) -> str:
    view = context.topology.devices().get(device)
    return hex_id(view.node) if view is not None else ""


def _describe_deferred(context: AdminContext, parked: DeferredRepair, now: float) -> pb.ParkedBlock:
    item = parked.item
    return pb.ParkedBlock(
        block=item.block.hex(),
        bucket=item.owned.bucket,
        key=item.owned.key,
        cause=item.cause.value,
        code=parked.code,
        reason=parked.reason,
        since_ms=parked.since_ms,
        again_seconds=max(0.0, parked.again_at - now),
        tries=parked.tries + 1,
        node=hex_id(context.node),
    )


def _describe_repair(context: AdminContext, entry: Entry) -> pb.Repair:
    return pb.Repair(
        at_ms=entry.at_ms,
        node=hex_id(context.node),
        block=entry.block.hex(),
        group=entry.group,
        bucket=entry.bucket,
        key=entry.key,
        state=entry.state.value,
        cause=entry.cause,
        margin=entry.margin,
        reason=entry.reason,
        decoded=entry.decoded,
        read_bytes=entry.read_bytes,
        written_bytes=entry.written_bytes,
        waited_ms=entry.waited_ms,
        took_ms=entry.took_ms,
        tries=entry.tries,
        read=[pb.RepairFragment(index=i, device=hex_id(d)) for i, d in entry.read],
        written=[pb.RepairFragment(index=i, device=hex_id(d)) for i, d in entry.written],
    )
