"""dwctl cluster recover: recovers Raft groups that have permanently lost a majority of their voters."""

from typing import Annotated

import typer

from dwctl.context import save_discovered_nodes
from dwctl.output import Output, confirm, print_line
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwctl.views.raft_page import format_recovery_epoch
from dwd.base.errors import Conflict, SafetyRefused, Unavailable
from dwd.base.units import counted, join_first_few
lazy from dwd.pb.admin.v1 import consensus_pb2

app = typer.Typer(
    name="recover",
    help=(
        "Recover from the permanent loss of a group's quorum. Run `plan` first, which changes nothing, then "
        "`apply` with the plan's hash. Nodes that do not take part are fenced until `dwd rejoin` runs on them."
    ),
    no_args_is_help=True,
)
APPLY_SECONDS = 900.0
PLAN_SECONDS = 30.0
"""The timeout for planning, which allows for a short wait on each lost node."""
PLACES_MAX = 64
"""The maximum number of node addresses that a recovery request may contain."""


AtOption = Annotated[
    list[str] | None,
    typer.Option(
        "--at",
        help=(
            "HOST:PORT of a node whose address has changed; repeatable. The addresses in the context are always "
            "tried too."
        ),
    ),
]


@app.command(epilog="Example: dwctl cluster recover plan")
def plan(sink: Output, at: AtOption = None, context: ContextOption = None) -> None:
    """Plan a recovery from the surviving nodes.

    Shows what would be kept, what may be lost, and which nodes would be fenced.
    """
    with admin(context, at=at or ()) as client:
        request = client.raft_pb.PlanRecoveryRequest(places=_list_addresses(client, at))
        recovery = client.ask(client.raft.PlanRecovery, request, seconds=PLAN_SECONDS)
    print_recovery_plan(recovery, sink)
    if not any(group.chosen for group in recovery.groups):
        sink.note("no intact replica answers; start a node that has one, or restore a backup: dwctl help backups")
        return
    command = f"dwctl cluster recover apply --hash {recovery.hash}"
    if recovery.refusal:
        sink.note(f"warning: {recovery.refusal}")
        command += " --force"
    condition = "If the missing nodes are permanently lost" if recovery.gone else "To apply this plan"
    sink.note(f"nothing was changed. {condition}, run: {command}")


@app.command(epilog="Example: dwctl cluster recover apply --hash 3f0c... --dry-run")
def apply(
    sink: Output,
    plan_hash: Annotated[str, typer.Option("--hash", help="The plan hash printed by `dwctl cluster recover plan`.")],
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show the current plan and check that it matches the hash.")
    ] = False,
    at: AtOption = None,
    yes: YesFlag = False,
    context: ContextOption = None,
    force: Annotated[
        bool, typer.Option("--force", help="Recover the other groups although no survivor has some shard.")
    ] = False,
    without: Annotated[
        list[str] | None,
        typer.Option("--without", metavar="NODE", help="Finish an interrupted recovery without this lost survivor."),
    ] = None,
) -> None:
    """Apply a recovery plan, provided that nothing has changed since.

    If it is interrupted, rerun it with the same hash.
    """
    with admin(context, at=at or ()) as client:
        if dry_run:
            change = client.raft_pb.PlanRecoveryRequest(places=_list_addresses(client, at))
            recovery = client.ask(client.raft.PlanRecovery, change, seconds=PLAN_SECONDS)
            print_recovery_plan(recovery, sink)
            if recovery.hash != plan_hash:
                raise Conflict(
                    "recover.stale",
                    f"the current plan is {recovery.hash}, not {plan_hash}",
                    hint="review the plan above: the state of the surviving nodes has changed, or the hash is wrong",
                )
            if recovery.refusal and not force:
                raise SafetyRefused("recover.incomplete", recovery.refusal, hint="start those nodes, or add --force")
            return
        confirm("Remove the lost voters and fence their nodes?", yes=yes, name="recover")
        last = client.raft_pb.RecoveryProgress()
        request = client.raft_pb.ApplyRecoveryRequest(
            hash=plan_hash, places=_list_addresses(client, at), force=force, without=without
        )
        with sink.report_steps() as step:
            step("contacting all nodes")
            for last in client.stream(client.raft.ApplyRecovery, request, seconds=APPLY_SECONDS):
                step(last.step)
        if last.finished and client.cluster is not None:
            save_discovered_nodes(client.cluster, (), recovery_epoch=last.epoch)
    if not last.finished:
        raise Unavailable("recover.unfinished", "the recovery was interrupted", hint="rerun the same command")
    _print_outcome(last, sink)
    if last.unrecovered and not force:
        raise typer.Exit(1)


def _print_outcome(outcome: consensus_pb2.RecoveryProgress, sink: Output) -> None:
    """Prints what a finished recovery has brought back, what it has not, and the next commands."""
    summary = f"{counted(len(outcome.groups), 'group')}, recovery epoch {format_recovery_epoch(outcome.epoch)}"
    if outcome.unrecovered:
        shards = join_first_few([f"shard {group}" for group in outcome.unrecovered])
        sink.print_result(as_document(outcome), f"partly recovered: {summary}; still unavailable: {shards}")
    else:
        sink.print_result(as_document(outcome), f"recovered {summary}")
    for warning in outcome.warnings:
        sink.note(f"warning: {warning}")
    if outcome.fenced:
        sink.note("next, if a lost node returns: run `dwd rejoin` on it, and start it")
    if outcome.unrecovered:
        sink.note("next, to take a shard from a node that has it: dwctl cluster recover plan")
        return
    if outcome.fenced:
        sink.note("next, for each node that is gone for good (writes may be refused until then):")
    for name in outcome.fenced:
        sink.note(f"  dwctl node remove {name} --force")
    sink.note("then add nodes with `dwctl node join-token`, and check the objects with `dwctl cluster verify`")


@app.command(epilog="Example: dwctl cluster recover history --json")
def history(client: Client, sink: Output) -> None:
    """List past recoveries with their time, operator and surviving nodes."""
    recoveries = client.ask(client.raft.ListRecoveries, client.raft_pb.ListRecoveriesRequest()).recoveries
    columns = (
        "epoch",
        "when",
        "by",
        Column(name="groups", is_number=True),
        Column(name="with losses", is_number=True),
        Column(name="survivors", is_number=True),
        Column(name="plan", rank=1),
    )
    rows = (
        (
            format_recovery_epoch(r.epoch),
            format_utc(r.ordered_unix_ms),
            r.ordered_by,
            str(r.groups),
            str(r.groups_with_losses),
            str(len(r.survivors)),
            r.plan,
        )
        for r in recoveries
    )
    sink.table(table("recoveries", columns, rows), {"recoveries": [as_document(r) for r in recoveries]})


def _list_addresses(client: Client, at: list[str] | None) -> list[str]:
    """Returns the addresses to try: those given with --at, then those in the context."""
    known = () if client.cluster is None else (node.grpc for node in client.cluster.nodes)
    return list(dict.fromkeys([*(at or ()), *known]))[:PLACES_MAX]


def print_recovery_plan(found: consensus_pb2.RecoveryPlan, sink: Output) -> None:
    """Prints the plan: a summary, the surviving replicas, the possible losses and the hash."""
    groups, alive = len(found.groups), len(found.alive)
    lines = (
        f"{counted(groups, 'group')} without quorum, {alive} with quorum",
        f"survivors: {_join_names(found.nodes)}",
        f"lost, and fenced until `dwd rejoin`: {_join_names(found.gone)}",
    )
    sink.page(lines, [_build_survivors_table(found)], as_document(found))
    if sink.as_json:
        return
    print_line("")
    for group in found.groups:
        print_line(f"group {group.group} ({group.kind}): {outcome_text(group)}")
    if any(group.chosen and group.losses_possible and group.kind == "shard" for group in found.groups):
        print_line("")
        if all(len(group.voters) == 1 and not group.set_aside for group in found.groups):
            print_line("a metadata mirror that was in sync until its voter stopped has every acknowledged write")
        print_line("if writes are lost, objects that they deleted or replaced reappear, and may be unreadable")
    print_line("")
    print_line(f"plan {found.hash}")


def outcome_text(group: consensus_pb2.LostGroup) -> str:
    """Describes what the recovery of one group keeps and what it may lose."""
    if not group.chosen:
        return "no surviving node has its data intact, so none of it can be recovered"
    name = next((s.name or s.node for s in group.survivors if s.chosen), group.chosen)
    source = f"the replica that was set aside on {name}" if group.set_aside else name
    parts = [f"recovers from {source}, whose log ends at {group.kept_index}"]
    unsure = group.kept_index - group.committed_index
    if unsure > 0:
        parts.append(
            f"entries {group.committed_index + 1}-{group.kept_index} are kept, but it is unknown whether they "
            "were committed"
        )
    if group.committed_index > group.kept_index:
        parts.append(f"entries {group.kept_index + 1}-{group.committed_index} were committed and are LOST")
    kept_end = _get_chosen_log_end(group)
    if group.losses_possible:
        parts.append(
            f"any entries that the lost voters committed after {max(group.kept_index, group.committed_index)} "
            "are lost, and their number is unknown"
        )
        if any(s.last_term > kept_end[0] for s in group.survivors):
            confirmed = next((s.commit_index for s in group.survivors if s.chosen), 0)
            parts.append(f"a later leader existed, so entries committed after {confirmed} may be lost too")
        elif group.kept_until_unix_ms:
            parts.append(f"only writes acknowledged after {format_utc(group.kept_until_unix_ms)} can be missing")
    else:
        parts.append("too few voters were lost for any acknowledged write to be missing")
    if group.kind == "audit" and (group.losses_possible or group.committed_index > group.kept_index):
        parts.append("the sequence numbers of lost audit records are reused, and the gap is noted in the audit log")
    dropped = [
        f"{s.name or s.node} (up to index {s.last_index}, term {s.last_term})"
        for s in group.survivors
        if not s.chosen
        and (s.last_term, s.last_index) != kept_end
        and (s.last_index > group.committed_index or s.last_term > kept_end[0])
    ]
    if dropped:
        parts.append(f"diverging logs are discarded: {', '.join(dropped)}")
    return "; ".join(parts)


def _get_chosen_log_end(group: consensus_pb2.LostGroup) -> tuple[int, int]:
    return next(((s.last_term, s.last_index) for s in group.survivors if s.chosen), (0, 0))


def _join_names(nodes: object) -> str:
    return ", ".join(sorted(n.name or n.id for n in nodes)) or "none"  # type: ignore[attr-defined]


def _build_survivors_table(recovery: consensus_pb2.RecoveryPlan) -> Table:
    columns = (
        Column(name="group", is_number=True),
        "node",
        Column(name="carries on", is_state=True),
        Column(name="last term", is_number=True),
        Column(name="last", is_number=True),
        Column(name="commit", is_number=True),
        Column(name="term", rank=2, is_number=True),
        Column(name="replica", rank=3, is_id=True),
        Column(name="remarks", rank=1),
    )
    rows = []
    for group in recovery.groups:
        for s in group.survivors:
            caveat = ["log tail is unverified"] if s.tail_doubt else []
            remarks = "; ".join(([s.unfit] if s.unfit else []) + caveat) or "-"
            row = (str(group.group), s.name or s.node, "yes" if s.chosen else "no", str(s.last_term))
            rows.append((*row, str(s.last_index), str(s.commit_index), str(s.term), s.replica, remarks))
        for voter in group.voters:
            if not voter.survives:
                gone = (str(group.group), voter.name or voter.node, "gone", "-", "-", "-", "-", voter.replica, "-")
                rows.append(gone)
    return table("replicas", columns, rows)
