"""dwctl why: how a thing stands, what it waits for, and what happened to it last."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.commands.cluster.events import event_line
from dwctl.session import STATUS_SECONDS, ContextOption, JsonFlag, admin, as_document, output
from dwd.base.escaping import visible

EXAMPLE = "Example: dwctl why j142; dwctl why n2; dwctl why shard/3; dwctl why photos/cat.jpg; dwctl why cluster"
_THINGS = (
    "A node, device, group, shard, job, alert, bucket, BUCKET/KEY or block; or: cluster. "
    "Where a name could mean two things, put its kind in front, like bucket/n2."
)
WHY_SECONDS = 2 * STATUS_SECONDS
"""The node asks for a status first, then for the thing and its events."""


def why(
    thing: Annotated[str, typer.Argument(metavar="ID", help=_THINGS)],
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Say what a thing is waiting for, what to do about it, and what happened to it last."""
    with admin(context) as client:
        found = client.ask(client.jobs.Explain, client.jobs_pb.ExplainRequest(id=thing), seconds=WHY_SECONDS)
    told = [f"{found.what} {found.id}: {found.standing}"]
    for reason in found.reasons:
        told.append(f"  {reason.about} waits for {reason.waits_for}")
        told += [f"    next: {reason.next}"] if reason.next else []
    if not found.reasons:
        told.append("  it waits for nothing")
    if found.events:
        told += ["latest events:", *(f"  {event_line(event)}" for event in found.events)]
    output(as_json).value(as_document(found), "\n".join(map(visible, told)))
