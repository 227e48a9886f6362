"""dwctl upgrade status, pause, resume, rollback, finalize and history."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl import live_view
from dwctl.jobs import JobFlags, WaitFlag, concluded, follow_job, run_job
from dwctl.output import Output
from dwctl.plans import plan_seconds
from dwctl.session import ContextOption, admin, as_document
from dwctl.upgrades import page
from dwctl.upgrades.discovery import upgrade_client, upgrade_status
from dwctl.upgrades.rollback_wait import ROLL, ROLLBACK, awaiting_rollback
from dwd.base.errors import DwError

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import upgrades_pb2

app = typer.Typer()
NUMBER_MAX = 2**32 - 1


@app.command(epilog="Example: dwctl upgrade status; dwctl upgrade status --watch")
def status(
    sink: Output,
    number: Annotated[
        int, typer.Argument(min=0, max=NUMBER_MAX, help="An upgrade of the history; 0 is the newest.")
    ] = 0,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Refresh until interrupted.")] = False,
    context: ContextOption = None,
) -> None:
    """Show how the upgrade stands, what each node runs, and what to do next."""
    ask = partial(upgrade_status, number=number)

    def show(found: upgrades_pb2.UpgradeStatus) -> None:
        sink.page(page.status_lines(found), [page.nodes_table(found)], as_document(found))

    if not watch:
        with admin(context) as client:
            show(ask(client))
        return
    answers = live_view.follow(lambda: admin(context), ask)
    if sink.on_terminal:
        console = sink.console()
        live_view.show(console, answers, lambda found, _lines: page.drawn(found, console.width))
        return
    last = None
    for found in answers:
        if isinstance(found, DwError):
            sink.note(f"not up to date, trying other nodes: {found.message}")
        elif last != (last := (*page.status_lines(found), page.nodes_table(found))):
            show(found)


@app.command(epilog="Example: dwctl upgrade pause")
def pause(sink: Output, context: ContextOption = None) -> None:
    """Hold the upgrade or the rollback where it is. Nodes of both releases go on serving."""
    with upgrade_client(context) as client:
        job = client.change(client.upgrades.PauseUpgrade, client.upgrades_pb.PauseUpgradeRequest())
    sink.value(as_document(job), f"{job.job} is {job.state}")
    sink.note("next: dwctl upgrade resume, or dwctl upgrade rollback")


@app.command(epilog="Example: dwctl upgrade resume")
def resume(sink: Output, wait: WaitFlag = True, context: ContextOption = None) -> None:
    """Go on with an upgrade or a rollback that is paused or has stopped, whoever started it."""
    with upgrade_client(context) as client, awaiting_rollback(context, client) as returned:
        request = client.upgrades_pb.ResumeUpgradeRequest()
        job = client.change(client.upgrades.ResumeUpgrade, request, seconds=plan_seconds(ROLL))
        if not wait:
            sink.value(as_document(job), job.job)
            sink.note("it goes on by itself; see `dwctl upgrade status`")
            return
        concluded(follow_job(client, sink, job.job), sink, returned if job.kind == ROLLBACK else None)


@app.command(epilog="Example: dwctl upgrade rollback --dry-run; dwctl upgrade rollback")
def rollback(
    sink: Output,
    flags: JobFlags,
    force: Annotated[bool, typer.Option("--force", help="Go on although the cluster is not whole.")] = False,
    context: ContextOption = None,
) -> None:
    """Bring the earlier release back, with all data that was written meanwhile.

    After finalising, that works only if every migration can be undone. The plan says so before anything is asked.
    """
    with upgrade_client(context) as client, awaiting_rollback(context, client) as returned:
        run_job(client, sink, ROLLBACK, {}, replace(flags, force=force), more=returned)


@app.command(epilog="Example: dwctl upgrade finalize --dry-run; dwctl upgrade finalize")
def finalize(
    sink: Output,
    flags: JobFlags,
    rows_per_second: Annotated[
        int | None, typer.Option(min=1, metavar="N", help="The pace of migrations beside the clients.")
    ] = None,
    force: Annotated[bool, typer.Option("--force", help="Do not try the migrations on copies first.")] = False,
    context: ContextOption = None,
) -> None:
    """Keep the new release: run its migrations and turn its features on. Earlier daemons can no longer start.

    The plan says what a rollback can still do afterwards.
    """
    arguments = {"rows_per_second": str(rows_per_second)} if rows_per_second else {}
    with upgrade_client(context) as client:
        run_job(client, sink, "upgrade.finalize", arguments, replace(flags, force=force))


@app.command(epilog="Example: dwctl upgrade history")
def history(sink: Output, context: ContextOption = None) -> None:
    """List the upgrades of this cluster, the newest first."""
    with upgrade_client(context) as client:
        found = client.ask(client.upgrades.ListUpgrades, client.upgrades_pb.ListUpgradesRequest())
    sink.table(page.history_table(found.upgrades), as_document(found))
