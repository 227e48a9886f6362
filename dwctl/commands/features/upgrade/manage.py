"""dwctl upgrade status, pause, resume, rollback, finalize and history: follow and control rolling upgrades."""

from dataclasses import replace
from functools import partial
from typing import Annotated

import typer

from dwctl import live_view
from dwctl.jobs import JobFlags, WaitFlag, follow_job, print_job_result, run_job
from dwctl.output import Output
from dwctl.plans import planning_timeout
from dwctl.session import ContextOption, admin, as_document
from dwctl.upgrades import page
from dwctl.upgrades.status import ROLL, ROLLBACK, fetch_upgrade_status, hint_at_next_step
from dwd.base.errors import DwError
lazy from dwd.pb.admin.v1 import upgrades_pb2

app = typer.Typer()
NUMBER_MAX = 2**32 - 1


@app.command(epilog="Example: dwctl upgrade status; dwctl upgrade status --watch")
def status(
    sink: Output,
    number: Annotated[
        int, typer.Argument(min=0, max=NUMBER_MAX, help="Upgrade number from the history; 0 is the latest.")
    ] = 0,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Refresh until interrupted.")] = False,
    context: ContextOption = None,
) -> None:
    """Show upgrade progress, each node's release and the next step."""
    fetch_status = partial(fetch_upgrade_status, number=number)

    def show(reply: upgrades_pb2.UpgradeStatus) -> None:
        sink.page(page.status_lines(reply), [page.nodes_table(reply)], as_document(reply))

    if not watch:
        with admin(context) as client:
            show(fetch_status(client))
        return
    answers = live_view.poll_cluster(lambda: admin(context), fetch_status)
    if sink.on_terminal:
        console = sink.console()
        live_view.show(console, answers, lambda reply, _lines: page.render_status(reply, console.width))
        return
    last = None
    for reply in answers:
        if isinstance(reply, DwError):
            sink.note(f"status is stale, trying other nodes: {reply.message}")
        elif last != (last := (*page.status_lines(reply), page.nodes_table(reply))):
            show(reply)


@app.command(epilog="Example: dwctl upgrade pause")
def pause(sink: Output, context: ContextOption = None) -> None:
    """Pause the upgrade or rollback. Nodes on both releases keep serving."""
    with admin(context) as client:
        job = client.change(client.upgrades.PauseUpgrade, client.upgrades_pb.PauseUpgradeRequest())
    sink.print_result(as_document(job), f"{job.job} is {job.state}")
    sink.note("next: dwctl upgrade resume, or dwctl upgrade rollback")


@app.command(epilog="Example: dwctl upgrade resume")
def resume(sink: Output, wait: WaitFlag = True, context: ContextOption = None) -> None:
    """Resume a paused or stopped upgrade or rollback. It does not matter who started it."""
    with admin(context) as client, hint_at_next_step():
        request = client.upgrades_pb.ResumeUpgradeRequest()
        job = client.change(client.upgrades.ResumeUpgrade, request, seconds=planning_timeout(ROLL))
        if not wait:
            sink.print_result(as_document(job), job.job)
            sink.note("the job continues in the background; see `dwctl upgrade status`")
            return
        print_job_result(follow_job(client, sink, job.job), sink)


@app.command(epilog="Example: dwctl upgrade rollback --dry-run; dwctl upgrade rollback")
def rollback(
    sink: Output,
    flags: JobFlags,
    force: Annotated[bool, typer.Option("--force", help="Continue even if the cluster is degraded.")] = False,
    context: ContextOption = None,
) -> None:
    """Roll back to the previous release, keeping all data written since.

    After finalizing, a rollback is possible only if every migration is reversible. The plan shows this before you
    confirm.
    """
    with admin(context) as client, hint_at_next_step():
        run_job(client, sink, ROLLBACK, {}, replace(flags, force=force))


@app.command(epilog="Example: dwctl upgrade finalize --dry-run; dwctl upgrade finalize")
def finalize(
    sink: Output,
    flags: JobFlags,
    rows_per_second: Annotated[
        int | None,
        typer.Option(min=1, metavar="N", help="Rate limit for migrations, which run alongside client traffic."),
    ] = None,
    force: Annotated[bool, typer.Option("--force", help="Skip testing the migrations on copies.")] = False,
    context: ContextOption = None,
) -> None:
    """Finalize the upgrade: run its migrations and enable its features. Older releases can no longer start.

    The plan shows whether a rollback is still possible afterwards.
    """
    arguments = {"rows_per_second": str(rows_per_second)} if rows_per_second else {}
    with admin(context) as client:
        run_job(client, sink, "upgrade.finalize", arguments, replace(flags, force=force))


@app.command(epilog="Example: dwctl upgrade history")
def history(sink: Output, context: ContextOption = None) -> None:
    """List this cluster's upgrades, newest first."""
    with admin(context) as client:
        reply = client.ask(client.upgrades.ListUpgrades, client.upgrades_pb.ListUpgradesRequest())
    sink.table(page.history_table(reply.upgrades), as_document(reply))
