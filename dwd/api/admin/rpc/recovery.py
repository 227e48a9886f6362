"""Recovery when quorums are gone for good, led by whichever survivor an operator asks: plan, apply, record.

Nothing here needs a leader: every node is asked itself, over certificates that each checks alone. An order is first
written down on all survivors, and only then carried out (`dwd.raft.quorum_loss.execution`), so that an `apply` that was
cut off is simply made again: the order it finds under the same hash is gone on with.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator, Sequence
from functools import partial

import structlog

from dwd.api.admin.context import OPERATION_SECONDS, PEER_SECONDS, AdminContext
from dwd.api.admin.recoveries import audit_gap, record_command, records
from dwd.api.admin.rpc.leaders import stub_of
from dwd.base.errors import Conflict, DwError, InvalidArgument, SafetyRefused, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, ID_BITS, NodeId, ReplicaId, Term, group_kind, hex_id
from dwd.base.units import counted
from dwd.net.discovery.core.hints import is_address
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import consensus_pb2 as pb
from dwd.raft.quorum_loss.epochs import epoch_name
from dwd.raft.quorum_loss.plan import (
    EPOCH_CHANCE_BITS,
    GroupPlan,
    Installation,
    NodeReport,
    RecoveryOrder,
    RecoveryPlan,
    decode_order,
    decode_report,
    encode_order,
    encode_report,
    heard_of,
    make_plan,
    next_epoch,
)
from dwd.runtime.concurrency import map_concurrent

COMMIT_SECONDS = 300.0
"""A survivor may have much to apply."""
RECORD_SECONDS = 60.0
RECORD_PAUSE_SECONDS = 0.5
ROUNDS_MAX = 3
"""Of asking newly learnt nodes."""
PLACES_MAX = 64
_log = structlog.get_logger("dwd.admin")


@frozen
class _Answer:
    """What one node said of itself."""

    report: NodeReport
    orders: tuple[RecoveryOrder, ...]


def inspect(context: AdminContext) -> pb.InspectReply:
    """This node alone."""
    return pb.InspectReply(
        report=encode_report(context.recovery.report()),
        orders=[encode_order(order) for order in context.recovery.orders()],
    )


async def plan_recovery(context: AdminContext, places: Sequence[str]) -> pb.RecoveryPlan:
    """`places` are addresses where nodes may be. Raises SafetyRefused when every group has its quorum, or would have it
    if all nodes that run found each other.
    """
    found = await _look(context, places)
    answers = await _ask_all(context)
    plan = _plan(context, answers)
    _require_lost(context, plan)
    _require_gone(context, plan, answers, found)
    return _plan_message(context, plan)


async def apply_recovery(
    context: AdminContext, wanted: str, places: Sequence[str], *, ordered_by: str
) -> AsyncIterator[pb.RecoveryProgress]:
    """Raises SafetyRefused, Conflict, Unavailable; whatever broke off may be made again."""
    found = await _look(context, places)
    answers = await _ask_all(context)
    order = _under_way(answers, wanted)
    if order is None:
        plan = _plan(context, answers)
        _require_lost(context, plan)
        _require_gone(context, plan, answers, found)
        order = _order(context, plan, wanted, ordered_by)
    elif context.node not in order.plan.nodes:
        raise _not_a_survivor()
    names = _names(context)
    done = {answer.report.node for answer in answers if answer.report.epoch == order.epoch}
    waiting = [node for node in order.plan.nodes if node not in done]
    if waiting:
        await _prepare(context, order, waiting, names)
        yield pb.RecoveryProgress(
            step=f"{counted(len(order.plan.nodes), 'node has', 'nodes have')} saved the recovery plan"
        )
    for node in sorted(waiting, key=lambda n: (not order.on(n), n)):
        await _commit(context, order, node)
        carried = [one.group for one in order.on(node)]
        what = f"resumes {counted(len(carried), 'group')}" if carried else "continues"
        yield pb.RecoveryProgress(step=f"{names.get(node, hex_id(node))} {what} in epoch {epoch_name(order.epoch)}")
    if gap := audit_gap(order):
        context.note_event(gap)  # it waits in the spool until the trail has a leader
    yield pb.RecoveryProgress(step="waiting for the control group to record the recovery")
    await _record(context, order)
    _log.warning("recovery finished", epoch=epoch_name(order.epoch), plan=order.plan.hash, ordered_by=ordered_by)
    groups = [one.group for one in order.installations]
    warnings = [gap.detail] if gap else []
    yield pb.RecoveryProgress(step="recovered", finished=True, epoch=order.epoch, groups=groups, warnings=warnings)


def list_recoveries(context: AdminContext) -> pb.ListRecoveriesReply:
    return pb.ListRecoveriesReply(
        recoveries=[
            pb.Recovery(
                epoch=record.epoch,
                plan=record.plan,
                ordered_by=record.ordered_by,
                ordered_unix_ms=record.ordered_unix_ms,
                survivors=[hex_id(node) for node in record.survivors],
                groups=record.groups,
                groups_with_losses=record.groups_with_losses,
            )
            for record in records(context.meta.view.topology())
        ]
    )


# -- looking for nodes -----------------------------------------------------------------------------------------------


async def _look(context: AdminContext, places: Sequence[str]) -> frozenset[NodeId]:
    """Find whoever runs somewhere before anybody is given up; who answered. Raises InvalidArgument."""
    bad = next((place for place in places if not is_address(place)), None)
    if bad is not None or len(places) > PLACES_MAX:
        what = (
            f"{bad[:80]!r} is not a valid address" if bad is not None else f"at most {PLACES_MAX} addresses are allowed"
        )
        raise InvalidArgument("recover.places", what, hint="use the form host:port")
    found = await context.finder.round(places)
    for _ in range(ROUNDS_MAX - 1):
        known = len(found)
        found |= await context.finder.round()
        if len(found) == known:
            break
    return found


def _require_gone(
    context: AdminContext, plan: RecoveryPlan, answers: Sequence[_Answer], found: frozenset[NodeId]
) -> None:
    """Raises SafetyRefused for nodes that run: the recovery would fence them."""
    reports = [answer.report for answer in answers]
    silent = set(plan.gone) - {report.node for report in reports}
    running = sorted({*heard_of(silent, reports), *(found & silent)})
    if running:
        names = _names(context)
        listed = ", ".join(names.get(node, hex_id(node)) for node in running)
        raise SafetyRefused(
            "recover.node_runs",
            f"{listed}: recently seen running, but unreachable from this node, so the state there is unknown",
            hint=(
                "recovery cannot exclude running nodes: fix the network; if they have new addresses, list them in "
                "`[cluster] seeds` or pass --at; if their data is lost, stop dwd on them; if they just stopped, "
                "retry in a few seconds"
            ),
        )


# -- asking ----------------------------------------------------------------------------------------------------------


async def _ask_all(context: AdminContext) -> list[_Answer]:
    asked: dict[NodeId, _Answer | None] = {}
    for _ in range(ROUNDS_MAX):
        new = [node for node in dict.fromkeys(context.known_nodes()) if node not in asked]
        if not new:
            break
        asked.update(zip(new, await map_concurrent(new, partial(_ask, context)), strict=True))
    return [answer for answer in asked.values() if answer is not None]


async def _ask(context: AdminContext, node: NodeId) -> _Answer | None:
    if node == context.node:
        return _Answer(report=context.recovery.report(), orders=context.recovery.orders())
    try:
        reply = await call(stub_of(context, node).Inspect, pb.InspectRequest(), seconds=PEER_SECONDS, mutation=False)
        return _Answer(report=decode_report(reply.report), orders=tuple(decode_order(o) for o in reply.orders))
    except DwError as error:
        _log.info("node did not report its state", peer=hex_id(node), error=str(error))
        return None


def _plan(context: AdminContext, answers: Sequence[_Answer]) -> RecoveryPlan:
    groups = (CONTROL_GROUP,) if context.meta.view.topology_or_none() is None else context.meta.groups()
    plan = make_plan((answer.report for answer in answers), context.known_nodes(), sorted(groups))
    if context.node not in plan.nodes:
        raise _not_a_survivor()
    return plan


def _not_a_survivor() -> SafetyRefused:
    return SafetyRefused(
        "recover.not_a_survivor",
        "this node was excluded from an earlier recovery of the cluster",
        hint="wipe this node, and use --context to connect to a surviving node",
    )


def _require_lost(context: AdminContext, plan: RecoveryPlan) -> None:
    if not plan.groups:
        names = _names(context)
        moved = [f"{names.get(hint.node, hex_id(hint.node))} at {hint.address}" for hint in context.finder.moved()]
        text = (
            f"; {', '.join(moved)}: found at new addresses, which the cluster picks up automatically" if moved else ""
        )
        raise SafetyRefused(
            "recover.quorum_alive",
            f"all {len(plan.alive)} groups have a leader, or voters that can elect one{text}",
            hint="no recovery is needed; if nodes were just lost, retry in a few seconds; see `dwctl raft status`",
        )


# -- ordering --------------------------------------------------------------------------------------------------------


def _under_way(answers: Sequence[_Answer], wanted: str) -> RecoveryOrder | None:
    """An order of that hash that some node has: one that was carried out somewhere before one that was not."""
    found = [
        (answer.report.epoch == order.epoch, order)
        for answer in answers
        for order in answer.orders
        if order.plan.hash == wanted
    ]
    newest = max((answer.report.epoch for answer in answers), default=0)
    fitting = [pair for pair in found if pair[1].epoch == newest or pair[1].plan.epoch == newest]
    return max(fitting, key=lambda pair: (pair[0], pair[1].epoch))[1] if fitting else None


def _order(context: AdminContext, plan: RecoveryPlan, wanted: str, ordered_by: str) -> RecoveryOrder:
    if plan.hash != wanted:
        raise Conflict(
            "recover.stale",
            "the state of the surviving nodes has changed since the plan was created; nothing was changed",
            hint="run `dwctl cluster recover plan` and review the new plan",
        )
    if not any(group.chosen for group in plan.groups):
        raise SafetyRefused(
            "recover.nothing_left",
            "no surviving node has any data from the lost groups",
            hint="bring back a node that had a replica, or restore from another source",
        )
    return RecoveryOrder(
        epoch=next_epoch(plan.epoch, secrets.randbits(EPOCH_CHANCE_BITS)),
        plan=plan,
        installations=tuple(
            Installation(
                group=group.group,
                node=group.chosen,
                replica=ReplicaId(secrets.randbits(ID_BITS) | 1),
                term=Term(max(max(s.term, s.last_term) for s in group.survivors) + 1),
            )
            for group in plan.groups
            if group.chosen
        ),
        ordered_by=ordered_by,
        ordered_unix_ms=context.clock.unix_ms(),
    )


async def _prepare(
    context: AdminContext, order: RecoveryOrder, nodes: Sequence[NodeId], names: dict[NodeId, str]
) -> None:
    """On all or not at all, as far as acting goes: nobody acts on it yet. Raises Unavailable, Conflict."""
    encoded = encode_order(order)

    async def one(node: NodeId) -> DwError | None:
        try:
            if node == context.node:
                await context.recovery.prepare(order)
            else:
                request = pb.PrepareRecoveryRequest(order=encoded)
                stub = stub_of(context, node)
                await call(stub.PrepareRecovery, request, seconds=OPERATION_SECONDS, mutation=False)
        except DwError as error:
            return error
        return None

    for node, error in zip(nodes, await map_concurrent(nodes, one), strict=True):
        if isinstance(error, Conflict):
            raise error
        if error is not None:
            raise Unavailable(
                "recover.survivor_silent",
                f"node {names.get(node, hex_id(node))} did not save the recovery plan: {error.message}",
                hint="retry the same command; if that node is also lost, create a new plan",
            )


async def _commit(context: AdminContext, order: RecoveryOrder, node: NodeId) -> None:
    if node == context.node:
        await context.recovery.obey()
    else:
        request = pb.CommitRecoveryRequest(epoch=order.epoch)
        await call(stub_of(context, node).CommitRecovery, request, seconds=COMMIT_SECONDS, mutation=True)


async def commit_here(context: AdminContext, epoch: int) -> None:
    """Raises Conflict when another order is written down here."""
    if context.recovery.epoch == epoch:
        return
    if all(order.epoch != epoch for order in context.recovery.orders()):
        raise Conflict("recover.other_order", "this node has not saved that recovery plan", hint="create a new plan")
    await context.recovery.obey()


async def _record(context: AdminContext, order: RecoveryOrder) -> None:
    """Once control has a leader again, which takes a moment. Raises what it failed with last."""
    deadline = context.clock.monotonic() + RECORD_SECONDS
    while True:
        try:
            await context.meta.control(record_command(order), deadline=context.deadline(PEER_SECONDS))
        except DwError as error:
            if not error.retryable or context.clock.monotonic() > deadline:
                raise
        else:
            return
        await asyncio.sleep(RECORD_PAUSE_SECONDS)


# -- telling ---------------------------------------------------------------------------------------------------------


def _names(context: AdminContext) -> dict[NodeId, str]:
    topology = context.meta.view.topology_or_none()
    return {} if topology is None else {row.node: row.name or hex_id(row.node) for row in topology.nodes}


def _plan_message(context: AdminContext, plan: RecoveryPlan) -> pb.RecoveryPlan:
    names = _names(context)
    reply = pb.RecoveryPlan(hash=plan.hash, epoch=plan.epoch, alive=plan.alive)
    reply.nodes.extend(pb.RaftNode(id=hex_id(n), name=names.get(n, ""), state="survives") for n in plan.nodes)
    reply.gone.extend(pb.RaftNode(id=hex_id(n), name=names.get(n, ""), state="gone") for n in plan.gone)
    reply.groups.extend(_group_message(group, names) for group in plan.groups)
    return reply


def _group_message(plan: GroupPlan, names: dict[NodeId, str]) -> pb.LostGroup:
    surviving = {survivor.replica for survivor in plan.survivors}
    made = pb.LostGroup(
        group=plan.group,
        kind=group_kind(plan.group),
        chosen=hex_id(plan.chosen) if plan.chosen else "",
        committed_index=plan.committed,
        kept_index=plan.kept,
        losses_possible=plan.losses_possible,
    )
    for seat in plan.voters:
        made.voters.add(
            node=hex_id(seat.node),
            name=names.get(seat.node, ""),
            replica=hex_id(seat.replica),
            survives=seat.replica in surviving,
        )
    for survivor in plan.survivors:
        made.survivors.add(
            node=hex_id(survivor.node),
            name=names.get(survivor.node, ""),
            replica=hex_id(survivor.replica),
            term=survivor.term,
            last_term=survivor.last_term,
            last_index=survivor.last_index,
            commit_index=survivor.commit,
            tail_doubt=survivor.doubtful,
            unfit=survivor.unfit,
            chosen=survivor.node == plan.chosen,
        )
    return made
