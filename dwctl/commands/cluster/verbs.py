"""dwctl cluster: shows the cluster's status, renames it, and verifies its redundancy."""

import json
from typing import Annotated

import typer
lazy from rich.console import RenderableType

from dwctl.commands.cluster import recover
from dwctl.commands.cluster.settings import tier
from dwctl.commands.cluster.settings.changes import ReasonOption, change_settings
from dwctl.commands.net import authority
from dwctl.jobs import DryRunFlag, follow_job, print_job_result, start_job
from dwctl.live_view import poll_cluster, show
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin, as_document, cluster_status
from dwctl.views import status_page
from dwd.base.exits import Exit
from dwd.base.units import counted
lazy from dwd.pb.admin.v1 import admin_pb2

app = typer.Typer(no_args_is_help=True)
app.add_typer(recover.app)
app.add_typer(authority.app)
app.add_typer(tier.app)

EXAMPLE = "Example: dwctl status --watch"
CHECK_EXITS = {"healthy": Exit.DONE, "degraded": Exit.FAILED, "unavailable": Exit.UNAVAILABLE}
"""The exit code of `status --check` for each health state. dwctl also exits with UNAVAILABLE if no node responds."""


@app.command(epilog="Example: dwctl cluster status --watch")
def status(
    sink: Output,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Refresh until interrupted.")] = False,
    check: Annotated[
        bool,
        typer.Option(
            "--check", help="Report health in the exit code: 0 healthy, 1 degraded, 5 unavailable or unreachable."
        ),
    ] = False,
    context: ContextOption = None,
) -> None:
    """Show cluster health, nodes, groups, devices and degraded data."""
    if watch and sink.on_terminal:
        console = sink.console()

        def render_page(reply: admin_pb2.ClusterStatusReply, height: int) -> RenderableType:
            return status_page.render_status_page(reply, width=console.width, height=height)

        show(console, poll_cluster(lambda: admin(context), cluster_status), render_page)
        return
    with admin(context) as client:
        reply = cluster_status(client)
    if sink.on_terminal:
        sink.console().print(status_page.render_status_page(reply, width=sink.console().width))
    else:
        lines = (status_page.title(reply), *status_page.summary_lines(reply), *status_page.list_health_problems(reply))
        sink.page(lines, status_page.tables(reply), as_document(reply))
    if check:
        raise typer.Exit(CHECK_EXITS.get(reply.health, Exit.FAILED))


@app.command(epilog="Example: dwctl cluster rename prod")
def rename(
    client: Client,
    sink: Output,
    name: Annotated[str, typer.Argument(help="New name of the cluster.")],
    reason: ReasonOption = "",
    dry_run: DryRunFlag = False,
) -> None:
    """Change the name that alerts, pages and prompts show. The cluster's ID, region and certificates stay."""
    request = client.settings_pb.SettingsChangeRequest(reason=reason)
    request.wishes.add(name="cluster.name", value=name)
    change_settings(client, sink, request, dry_run=dry_run)


@app.command(epilog="Example: dwctl cluster verify --pages")
def verify(
    sink: Output,
    pages: Annotated[
        bool, typer.Option("--pages", help="Read and verify every fragment, instead of only checking that it exists.")
    ] = False,
    context: ContextOption = None,
) -> None:
    """Verify redundancy by checking the devices. Exits 1 if any expected fragment is missing.

    Runs as a job. If the node that runs it fails, another takes over. The job continues if you interrupt dwctl.
    """
    with admin(context) as client:
        job = start_job(client, sink, "cluster.verify", {"pages": "yes" if pages else "no"})
        ended = follow_job(client, sink, job)
    if ended.state != "done":
        print_job_result(ended, sink)
    stats = json.loads(ended.result)
    sink.print_result(
        stats,
        (
            f"{counted(stats['blocks_done'], 'block', commas=True)}: {stats['fragments_found']:,} of "
            f"{counted(stats['fragments_expected'], 'fragment', commas=True)} found, {stats['fragments_bad']:,} bad\n"
            f"{counted(stats['blocks_degraded'], 'block', commas=True)} not fully redundant, "
            f"{stats['blocks_unreadable']:,} unreadable, {stats['blocks_unknown']:,} unknown (a device did not respond)"
        ),
    )
    if stats["blocks_unreadable"] or stats["blocks_unknown"]:
        sink.note(f"`dwctl heal damaged{' --pages' if pages else ''}` lists the objects that cannot be read")
    if stats["blocks_degraded"] or stats["blocks_unreadable"] or stats["blocks_unknown"]:
        raise typer.Exit(1)
