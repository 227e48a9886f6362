"""Plans, applies and records the recovery of Raft groups that have permanently lost their quorum.

The node that the operator calls is the coordinator. No leader is needed: nodes are contacted directly, and each
verifies certificates on its own.

An approved plan is called a recovery order. All surviving nodes persist the order before any executes it
(`dwd.raft.quorum_loss.execution`). So if `apply_recovery` is interrupted, a retry with the same plan hash finds the
saved order and resumes it.
"""

import asyncio
import secrets
from collections.abc import AsyncIterator, Collection, Sequence
from dataclasses import replace
from functools import partial

import structlog

from dwd.api.admin.context import OPERATION_SECONDS, PEER_SECONDS, AdminContext
from dwd.api.admin.recoveries import build_audit_gap_event, build_record_command, list_recovery_records
from dwd.api.admin.rpc.cluster_health import format_shard_list
from dwd.api.admin.rpc.leaders import stub_of
from dwd.api.admin.rpc.new_shards import has_closed
from dwd.base.errors import Conflict, DwError, InvalidArgument, SafetyRefused, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, ID_BITS, GroupId, NodeId, ReplicaId, Term, group_kind, hex_id
from dwd.base.units import counted, join_first_few
from dwd.cluster.sharding.core.map_repair import NO_JOB
from dwd.cluster.sharding.map_repairer import MapRepairer, RepairReport
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.control.shard_map import Resharding
from dwd.net.discovery.core.hints import is_address
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import consensus_pb2 as pb
from dwd.raft.quorum_loss.epochs import epoch_name
from dwd.raft.quorum_loss.execution import HEARD_SECONDS
from dwd.raft.quorum_loss.plan import (
    BROKEN,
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
    find_still_running,
    make_plan,
    next_epoch,
)
from dwd.runtime.concurrency import map_concurrent

COMMIT_SECONDS = 300.0
"""The timeout for one node to execute a recovery. It is long because the node may have many log entries to apply."""
RECORD_SECONDS = 60.0
RECORD_PAUSE_SECONDS = 0.5
RESHARDING_SECONDS = 120.0
"""How long a recovery waits for the new shards of a split or merge that the quorum loss interrupted."""
ROUNDS_MAX = 3
"""The most rounds of a search for nodes. Each round may reveal more nodes, which the next round contacts."""
PLACES_MAX = 64
_SILENT_HINT = "retry the same command; if that node is also lost, create a new plan; if none is needed, add --without"
_log = structlog.get_logger("dwd.admin")


@frozen
class _Answer:
    """One node's report on its Raft replicas, and the recovery orders that it has saved."""

    report: NodeReport
    orders: tuple[RecoveryOrder, ...]


def report_recovery_state(context: AdminContext) -> pb.InspectReply:
    """Returns this node's report on its Raft replicas, and the recovery orders that it has saved."""
    return pb.InspectReply(
        report=encode_report(context.recovery.report()),
        orders=[encode_order(order) for order in context.recovery.orders()],
    )


async def plan_recovery(context: AdminContext, places: Sequence[str]) -> pb.RecoveryPlan:
    """Plans a recovery. `places` are additional addresses to search for nodes.

    Raises SafetyRefused if every group has a quorum, or would have one if all running nodes were connected.
    """
    discovered = await _discover_nodes(context, places)
    answers = await _inspect_all_nodes(context)
    if find_still_running(set(context.known_nodes()) - discovered, (answer.report for answer in answers)):
        await asyncio.sleep(HEARD_SECONDS)  # a node that has only just died still counts as heard, and as a voter
        answers = await _inspect_all_nodes(context)
    plan = _build_plan(context, answers)
    _require_lost_quorum(context, plan)
    _require_lost_nodes_down(context, plan, answers, discovered)
    return _describe_plan(context, plan, answers)


async def apply_recovery(
    context: AdminContext,
    wanted: str,
    places: Sequence[str],
    *,
    ordered_by: str,
    force: bool = False,
    without: Sequence[str] = (),
) -> AsyncIterator[pb.RecoveryProgress]:
    """Applies the plan with the hash `wanted`, and yields progress. An interrupted call can be retried.

    Without `force`, it refuses to fence a node that may have the only current copy of a group. `without` names
    survivors that were lost during an earlier call. Raises SafetyRefused, Conflict or Unavailable.
    """
    discovered = await _discover_nodes(context, places)
    answers = await _inspect_all_nodes(context)
    order = _find_saved_order(answers, wanted)
    if order is None:
        plan = _build_plan(context, answers)
        _require_lost_quorum(context, plan)
        _require_lost_nodes_down(context, plan, answers, discovered)
        order = _create_order(context, plan, wanted, ordered_by)
        if not force and (refusal := _explain_refusal(context, plan, answers)):
            hint = "start the missing nodes instead; if they are permanently lost, add --force. Nothing was changed"
            raise SafetyRefused("recover.incomplete", refusal, hint=hint)
    elif context.node not in order.plan.nodes:
        raise _make_excluded_error()
    names = _map_node_names(context)
    done = {answer.report.node for answer in answers if answer.report.epoch == order.epoch}
    running = discovered.union(answer.report.node for answer in answers)
    abandoned = _select_lost_survivors(without, set(order.plan.nodes) - running if done else (), names)
    waiting = [node for node in order.plan.nodes if node not in done | abandoned]
    if waiting:
        await _save_order_on_nodes(context, order, waiting, names)
        yield pb.RecoveryProgress(
            step=f"{counted(len(order.plan.nodes), 'node has', 'nodes have')} saved the recovery plan"
        )
    for node in sorted(waiting, key=lambda n: (not order.get_installations(n), n)):
        await _execute_order_on_node(context, order, node)
        resumed = [installation.group for installation in order.get_installations(node)]
        what = f"resumes {counted(len(resumed), 'group')}" if resumed else "continues"
        yield pb.RecoveryProgress(step=f"{names.get(node, hex_id(node))} {what} in epoch {epoch_name(order.epoch)}")
    if gap := build_audit_gap_event(order):
        context.note_event(gap)  # it waits in the spool until the audit group has a leader
    yield pb.RecoveryProgress(step="waiting for the control group to record the recovery")
    repair = await repair_shard_map(context, order, without=abandoned)
    await _record_recovery(context, order)  # clients may be waiting for this (`explain_unchecked_map`)
    await context.meta.refresh_view(deadline=context.deadline())  # until then, this node refuses the operator's calls
    _log.warning(
        "recovery finished",
        epoch=epoch_name(order.epoch),
        plan=order.plan.hash,
        ordered_by=ordered_by,
        hint="run `dwctl cluster verify`",
    )
    if context.meta.view.topology().shard_map.reshardings:
        yield pb.RecoveryProgress(step="waiting for the new shards of a split or merge")
    warnings = [gap.detail] if gap else []
    warnings += (f"any shard that only {name} has counts as lost" for name in without)
    yield await _wait_for_outcome(context, order, repair, warnings)


async def _wait_for_outcome(
    context: AdminContext, order: RecoveryOrder, repair: RepairReport, warnings: Sequence[str]
) -> pb.RecoveryProgress:
    names, unfinished = _map_node_names(context), await _wait_for_reshardings(context, order)
    unrecovered = sorted({*await _list_unrecovered_shards(context, unfinished), *repair.unavailable})
    return pb.RecoveryProgress(
        step="partly recovered" if unrecovered else "recovered",
        finished=True,
        epoch=order.epoch,
        groups=[installation.group for installation in order.installations],
        warnings=[*warnings, *map(_describe_unfinished, unfinished), *repair.warnings],
        unrecovered=unrecovered,
        fenced=sorted(names[node] for node in order.plan.gone if node in names),
    )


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
            for record in list_recovery_records(context.meta.view.topology())
        ]
    )


# -- looking for nodes -----------------------------------------------------------------------------------------------


async def _discover_nodes(context: AdminContext, places: Sequence[str]) -> frozenset[NodeId]:
    """Searches for running nodes, so that none is wrongly declared lost. Raises InvalidArgument."""
    bad = next((place for place in places if not is_address(place)), None)
    if bad is not None or len(places) > PLACES_MAX:
        what = (
            f"{bad[:80]!r} is not a valid address" if bad is not None else f"at most {PLACES_MAX} addresses are allowed"
        )
        raise InvalidArgument("recover.places", what, hint="use the form host:port")
    discovered = await context.finder.round(places)
    for _ in range(ROUNDS_MAX - 1):
        known = len(discovered)
        discovered |= await context.finder.round()
        if len(discovered) == known:
            break
    return discovered


def _require_lost_nodes_down(
    context: AdminContext, plan: RecoveryPlan, answers: Sequence[_Answer], discovered: frozenset[NodeId]
) -> None:
    """Raises SafetyRefused if a node that the recovery would exclude from the cluster is still running."""
    reports = [answer.report for answer in answers]
    silent = set(plan.gone) - {report.node for report in reports}
    running = sorted({*find_still_running(silent, reports), *(discovered & silent)})
    if running:
        names = _map_node_names(context)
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


# -- collecting reports ----------------------------------------------------------------------------------------------


async def _inspect_all_nodes(context: AdminContext) -> list[_Answer]:
    answers: dict[NodeId, _Answer | None] = {}
    for _ in range(ROUNDS_MAX):
        new = [node for node in dict.fromkeys(context.known_nodes()) if node not in answers]
        if not new:
            break
        answers.update(zip(new, await map_concurrent(new, partial(_inspect_node, context)), strict=True))
    return [answer for answer in answers.values() if answer is not None]


async def _inspect_node(context: AdminContext, node: NodeId) -> _Answer | None:
    if node == context.node:
        return _Answer(report=context.recovery.report(), orders=context.recovery.orders())
    try:
        reply = await call(stub_of(context, node).Inspect, pb.InspectRequest(), seconds=PEER_SECONDS, mutation=False)
        return _Answer(report=decode_report(reply.report), orders=tuple(decode_order(o) for o in reply.orders))
    except DwError as error:
        _log.info("node did not report its state", peer=hex_id(node), error=str(error))
        return None


def _build_plan(context: AdminContext, answers: Sequence[_Answer]) -> RecoveryPlan:
    topology, reports = context.meta.view.topology_or_none(), [answer.report for answer in answers]
    groups = (CONTROL_GROUP,) if topology is None else context.meta.groups()
    plan = make_plan(reports, context.known_nodes(), sorted(groups))
    if context.node not in plan.nodes:
        raise _make_excluded_error()
    return plan if topology is None else _omit_uncreated_children(plan, topology.shard_map.reshardings)


def _omit_uncreated_children(plan: RecoveryPlan, reshardings: Sequence[Resharding]) -> RecoveryPlan:
    """Omits the new shards that no survivor has yet, if `Resharder` will create them from their recovered parents.

    What they may lose is what the plan states for the parents, because all their writes are later.
    """
    recovered = {group.group for group in plan.groups if group.chosen}
    children = {
        child.group
        for change in reshardings
        if change.parents[0] in recovered and recovered.union(plan.alive).issuperset(change.parents)
        for child in change.children
    }
    return replace(plan, groups=tuple(group for group in plan.groups if group.survivors or group.group not in children))


def _make_excluded_error() -> SafetyRefused:
    return SafetyRefused(
        "recover.not_a_survivor",
        "this node was excluded from an earlier recovery of the cluster",
        hint="use --context to connect to a surviving node, and run `dwd rejoin` on this one",
    )


def _require_lost_quorum(context: AdminContext, plan: RecoveryPlan) -> None:
    if not plan.groups:
        names = _map_node_names(context)
        moved = [f"{names.get(hint.node, hex_id(hint.node))} at {hint.address}" for hint in context.finder.moved()]
        text = (
            f"; {', '.join(moved)}: found at new addresses, which the cluster picks up automatically" if moved else ""
        )
        raise SafetyRefused(
            "recover.quorum_alive",
            f"all {len(plan.alive)} groups have a leader, or voters that can elect one{text}",
            hint="no recovery is needed; if nodes were just lost, retry in a few seconds; see `dwctl raft status`",
        )


def _explain_refusal(context: AdminContext, plan: RecoveryPlan, answers: Sequence[_Answer]) -> str:
    """Returns why the plan needs --force, or an empty string.

    The audit log does not count, because the cluster can start a new one.
    """
    needed = {CONTROL_GROUP} if context.meta.view.topology_or_none() is None else set(context.meta.groups())
    groups = [group for group in plan.groups if group.group in needed and group.group != AUDIT_GROUP]
    names = _map_node_names(context)
    for group in groups:
        if _is_set_aside(group, answers) and (unfit := [s.node for s in group.survivors if s.unfit.startswith(BROKEN)]):
            holders = join_first_few(sorted(names.get(node, hex_id(node)) for node in unfit))
            return f"group {group.group} would come from an old replica, and replace the failed one on {holders}"
    if not plan.gone:
        return ""
    gone = join_first_few(sorted(names.get(node, hex_id(node)) for node in plan.gone))
    if missing := [f"group {group.group}" for group in groups if not group.chosen]:
        return f"no surviving node has {join_first_few(missing)}, and this would fence {gone}, which may have the data"
    if old := [f"group {group.group}" for group in groups if _is_set_aside(group, answers)]:
        return f"{join_first_few(old)} would come from a replica that was set aside, but {gone} may have a newer one"
    return ""


def _get_chosen_replica(plan: GroupPlan) -> tuple[GroupId, ReplicaId]:
    return plan.group, next((s.replica for s in plan.survivors if s.node == plan.chosen), ReplicaId(0))


def _is_set_aside(plan: GroupPlan, answers: Sequence[_Answer]) -> bool:
    chosen = _get_chosen_replica(plan)
    reports = (answer.report for answer in answers if answer.report.node == plan.chosen)
    return any((replica.group, replica.replica) == chosen for report in reports for replica in report.set_aside)


async def _wait_for_reshardings(context: AdminContext, order: RecoveryOrder) -> list[Resharding]:
    """Waits for the splits and merges of recovered shards. Returns all those whose keys are still unavailable."""
    deadline = context.clock.monotonic() + RESHARDING_SECONDS
    while True:
        topology = await context.meta.read(GetTopology(), deadline=context.deadline())
        unfinished = [change for change in topology.shard_map.reshardings if await _is_switching(context, change)]
        can_finish = any(change.job == NO_JOB or order.find_installation(change.parents[0]) for change in unfinished)
        if context.clock.monotonic() > deadline or not can_finish:
            return unfinished
        await asyncio.sleep(RECORD_PAUSE_SECONDS)


async def _is_switching(context: AdminContext, change: Resharding) -> bool:
    """Returns whether the old shards have stopped serving, and the new ones do not serve yet."""
    if not change.published:
        return await has_closed(context, change, seconds=OPERATION_SECONDS)
    children = [child.group for child in change.children]
    return not set(children) <= set(await _list_live_groups(context))


async def _list_live_groups(context: AdminContext) -> tuple[GroupId, ...]:
    return make_plan((answer.report for answer in await _inspect_all_nodes(context)), (), ()).alive


async def _list_unrecovered_shards(context: AdminContext, unfinished: Sequence[Resharding]) -> list[GroupId]:
    """Returns the shards that cannot elect a leader after a recovery, or that have closed for one of `unfinished`.

    The recovered control group may list shards that the plan did not know of, so this asks the survivors again.
    """
    topology = await context.meta.read(GetTopology(), deadline=context.deadline())
    closed = {parent for change in unfinished for parent in change.parents}
    serving = set(await _list_live_groups(context)) - closed
    return sorted(span.group for span in topology.shard_map.ranges if span.group not in serving)


async def repair_shard_map(
    context: AdminContext, order: RecoveryOrder, *, without: Collection[NodeId] = ()
) -> RepairReport:
    """Repairs the map once all survivors answer. A new shard on a silent one would count as lost, and be dropped."""

    async def collect_reports() -> list[NodeReport]:
        reports = [answer.report for answer in await _inspect_all_nodes(context)]
        expected = set(order.plan.nodes).intersection(context.known_nodes()).difference(without)
        if silent := expected - {report.node for report in reports if report.epoch >= order.epoch}:
            names = _map_node_names(context)
            listed = join_first_few(sorted(names.get(node, hex_id(node)) for node in silent))
            raise Unavailable(
                "recover.survivor_silent",
                f"the groups have restarted, but the shard map cannot be checked without {listed}",
                hint=_SILENT_HINT,
            )
        return reports

    may_lack_ids = any(plan.group == CONTROL_GROUP and plan.losses_possible for plan in order.plan.groups)
    return await MapRepairer(context.meta, context.clock, collect_reports).run(skip_ids=may_lack_ids)


def _describe_unfinished(change: Resharding) -> str:
    children = format_shard_list(child.group for child in change.children)
    return f"{format_shard_list(change.parents)} closed for {children}; `dwctl status` says what these wait for"


# -- ordering --------------------------------------------------------------------------------------------------------


def _select_lost_survivors(wanted: Sequence[str], silent: Collection[NodeId], names: dict[NodeId, str]) -> set[NodeId]:
    by_name = {names.get(node, hex_id(node)): node for node in silent}
    for name in set(wanted) - by_name.keys():
        message = f"{name[:80]!r} is not a survivor that was lost after this recovery had begun"
        raise SafetyRefused("recover.node_runs", message, hint="omit it from --without; nothing was changed")
    return {by_name[name] for name in wanted}


def _find_saved_order(answers: Sequence[_Answer], plan_hash: str) -> RecoveryOrder | None:
    """Returns a saved order with this plan hash, preferring one that some node has already executed."""
    candidates = [
        (answer.report.epoch == order.epoch, order)
        for answer in answers
        for order in answer.orders
        if order.plan.hash == plan_hash
    ]
    newest = max((answer.report.epoch for answer in answers), default=0)
    fitting = [pair for pair in candidates if pair[1].epoch == newest or pair[1].plan.epoch == newest]
    return max(fitting, key=lambda pair: (pair[0], pair[1].epoch))[1] if fitting else None


def _create_order(context: AdminContext, plan: RecoveryPlan, plan_hash: str, ordered_by: str) -> RecoveryOrder:
    if plan.hash != plan_hash:
        raise Conflict(
            "recover.stale",
            "the state of the surviving nodes has changed since the plan was created; nothing was changed",
            hint="run `dwctl cluster recover plan` and review the new plan",
        )
    if not any(group.chosen for group in plan.groups):
        raise SafetyRefused(
            "recover.nothing_left",
            "no surviving node has any data from the lost groups",
            hint="start a node that had a replica, after `dwd rejoin` if it is fenced; or restore a backup",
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


async def _save_order_on_nodes(
    context: AdminContext, order: RecoveryOrder, nodes: Sequence[NodeId], names: dict[NodeId, str]
) -> None:
    """Persists the order on all the nodes, without executing it. Raises Unavailable or Conflict."""
    encoded = encode_order(order)

    async def prepare_node(node: NodeId) -> DwError | None:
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

    for node, error in zip(nodes, await map_concurrent(nodes, prepare_node), strict=True):
        if isinstance(error, Conflict):
            raise error
        if error is not None:
            raise Unavailable(
                "recover.survivor_silent",
                f"node {names.get(node, hex_id(node))} did not save the recovery plan: {error.message}",
                hint=_SILENT_HINT,
            )


async def _execute_order_on_node(context: AdminContext, order: RecoveryOrder, node: NodeId) -> None:
    if node == context.node:
        await context.recovery.obey()
    else:
        request = pb.CommitRecoveryRequest(epoch=order.epoch)
        await call(stub_of(context, node).CommitRecovery, request, seconds=COMMIT_SECONDS, mutation=True)


async def execute_saved_order(context: AdminContext, epoch: int) -> None:
    """Executes the saved order for `epoch` on this node. Raises Conflict if that order was not saved here."""
    if context.recovery.epoch == epoch:
        return
    if all(order.epoch != epoch for order in context.recovery.orders()):
        raise Conflict("recover.other_order", "this node has not saved that recovery plan", hint="create a new plan")
    await context.recovery.obey()


async def _record_recovery(context: AdminContext, order: RecoveryOrder) -> None:
    """Records the recovery in the control Raft group, retrying until that group has a leader.

    Raises the last error on timeout.
    """
    deadline = context.clock.monotonic() + RECORD_SECONDS
    while True:
        try:
            await context.meta.control(build_record_command(order), deadline=context.deadline(PEER_SECONDS))
        except DwError as error:
            if not error.retryable or context.clock.monotonic() > deadline:
                raise
        else:
            return
        await asyncio.sleep(RECORD_PAUSE_SECONDS)


# -- building replies ------------------------------------------------------------------------------------------------


def _map_node_names(context: AdminContext) -> dict[NodeId, str]:
    topology = context.meta.view.topology_or_none()
    return {} if topology is None else {row.node: row.name or hex_id(row.node) for row in topology.nodes}


def _describe_plan(context: AdminContext, plan: RecoveryPlan, answers: Sequence[_Answer]) -> pb.RecoveryPlan:
    names = _map_node_names(context)
    reply = pb.RecoveryPlan(hash=plan.hash, epoch=plan.epoch, alive=plan.alive)
    reply.nodes.extend(pb.RaftNode(id=hex_id(n), name=names.get(n, ""), state="survives") for n in plan.nodes)
    reply.gone.extend(pb.RaftNode(id=hex_id(n), name=names.get(n, ""), state="gone") for n in plan.gone)
    reply.refusal = _explain_refusal(context, plan, answers)
    times = {(entry.group, entry.replica): entry.unix_ms for answer in answers for entry in answer.report.last_entries}
    for group in plan.groups:
        described = _describe_group(group, names)
        described.kept_until_unix_ms = times.get(_get_chosen_replica(group), 0)
        described.set_aside = _is_set_aside(group, answers)
        reply.groups.append(described)
    return reply


def _describe_group(plan: GroupPlan, names: dict[NodeId, str]) -> pb.LostGroup:
    surviving = {survivor.replica for survivor in plan.survivors}
    group = pb.LostGroup(
        group=plan.group,
        kind=group_kind(plan.group),
        chosen=hex_id(plan.chosen) if plan.chosen else "",
        committed_index=plan.committed,
        kept_index=plan.kept,
        losses_possible=plan.losses_possible,
    )
    for voter in plan.voters:
        group.voters.add(
            node=hex_id(voter.node),
            name=names.get(voter.node, ""),
            replica=hex_id(voter.replica),
            survives=voter.replica in surviving,
        )
    for survivor in plan.survivors:
        group.survivors.add(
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
    return group
