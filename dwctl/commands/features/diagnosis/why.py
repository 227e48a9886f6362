"""dwctl why: shows a resource's status, what it is waiting for, and its latest events."""

from typing import Annotated

import typer

from dwctl.commands.cluster.events import event_line
from dwctl.gaps import require_responses
from dwctl.output import Output
from dwctl.session import STATUS_SECONDS, Client, as_document
from dwd.base.escaping import escape_invisible

EXAMPLE = "Example: dwctl why j142; dwctl why n2; dwctl why shard/3; dwctl why photos/cat.jpg; dwctl why cluster"
_RESOURCE_HELP = (
    "A node, device, group, shard, job, alert, bucket, BUCKET/KEY, block, or `cluster`. For refused S3 requests: an "
    "access key, a user, or `refusals`. If a name is ambiguous, prefix it with its kind, as in bucket/n2."
)
WHY_SECONDS = 2 * STATUS_SECONDS
"""The timeout of the Explain request.

It allows for two steps on the node: fetching the cluster status, and then fetching the resource and its events.
"""


def why(client: Client, sink: Output, thing: Annotated[str, typer.Argument(metavar="ID", help=_RESOURCE_HELP)]) -> None:
    """Explain what a resource is waiting for and what to do next. Also shows its latest events."""
    reply = client.ask(client.jobs.Explain, client.jobs_pb.ExplainRequest(id=thing), seconds=WHY_SECONDS)
    is_refusals = reply.what == "refusals"
    lines = [f"{reply.what}{' of' if is_refusals else ''} {reply.id}: {reply.standing}"]
    for reason in reply.reasons:
        if is_refusals:
            lines += [f"  {reason.about}", f"    cause: {reason.waits_for}"]
        else:
            lines.append(f"  {reason.about} is waiting for {reason.waits_for}")
        lines += [f"    next: {reason.next}"] if reason.next else []
    if not reply.reasons and not is_refusals:
        lines.append("  not waiting for anything")
    if reply.events:
        lines += ["latest events:", *(f"  {event_line(event)}" for event in reply.events)]
    sink.print_result(as_document(reply), "\n".join(map(escape_invisible, lines)))
    require_responses(reply.silent_nodes)
