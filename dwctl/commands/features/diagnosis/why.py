"""dwctl why: how a thing stands, what it waits for, and what happened to it last."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.commands.cluster.events import event_line
from dwctl.output import Output
from dwctl.session import STATUS_SECONDS, Client, as_document
from dwd.base.escaping import visible

EXAMPLE = "Example: dwctl why j142; dwctl why n2; dwctl why shard/3; dwctl why photos/cat.jpg; dwctl why cluster"
_THINGS = (
    "A node, device, group, shard, job, alert, bucket, BUCKET/KEY, block, or `cluster`. If a name is "
    "ambiguous, prefix it with its kind, as in bucket/n2."
)
WHY_SECONDS = 2 * STATUS_SECONDS
"""The node asks for a status first, then for the thing and its events."""


def why(client: Client, sink: Output, thing: Annotated[str, typer.Argument(metavar="ID", help=_THINGS)]) -> None:
    """Explain what a resource is waiting for and what to do next. Also shows its latest events."""
    found = client.ask(client.jobs.Explain, client.jobs_pb.ExplainRequest(id=thing), seconds=WHY_SECONDS)
    lines = [f"{found.what} {found.id}: {found.standing}"]
    for reason in found.reasons:
        lines.append(f"  {reason.about} is waiting for {reason.waits_for}")
        lines += [f"    next: {reason.next}"] if reason.next else []
    if not found.reasons:
        lines.append("  not waiting for anything")
    if found.events:
        lines += ["latest events:", *(f"  {event_line(event)}" for event in found.events)]
    sink.value(as_document(found), "\n".join(map(visible, lines)))
