"""dwctl doctor: checks a cluster for common problems."""

import sys
from contextlib import nullcontext
from typing import Annotated

import typer

from dwctl.diagnosis import doctor_page
from dwctl.output import Output
from dwctl.session import ContextOption, admin, as_document
from dwd.base.exits import Exit
from dwd.base.terminal import terminal_width

EXAMPLE = "Example: dwctl doctor; dwctl doctor --skip one-zone --skip plain-http"
PIPE_COLUMNS = 10_000
"""The line width for piped output. It is wide enough that nothing wraps, so grep finds whole sentences."""


def doctor(
    sink: Output,
    everything: Annotated[bool, typer.Option("--all", help="List every check and every finding.")] = False,
    skip: Annotated[list[str] | None, typer.Option(help="Skip this check; repeatable.")] = None,
    context: ContextOption = None,
) -> None:
    """Check the cluster for common problems. Exits 1 on a warning or worse, or if some data could not be collected."""
    with admin(context) as client, sink.report_steps() if sink.on_terminal else nullcontext(str) as step:
        step("contacting all nodes")
        reply = client.ask(client.diagnosis.RunChecks, client.diagnosis_pb.RunChecksRequest(skip=skip or ()))
    if sink.as_json:
        sink.table(doctor_page.build_findings_table(reply), as_document(reply))
    else:
        width = terminal_width(sys.stdout) if sink.on_terminal else PIPE_COLUMNS
        sink.lines(doctor_page.render_report(reply, width, everything=everything))
    if doctor_page.needs_attention(reply):
        raise typer.Exit(Exit.FAILED)
