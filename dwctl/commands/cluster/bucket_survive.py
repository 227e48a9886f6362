"""dwctl bucket survive: sets which failure a bucket must survive (its goal), and shows whether the goal is met."""

from typing import Annotated

import typer

from dwctl.commands.cluster.settings.changes import change_settings
from dwctl.jobs import DryRunFlag
from dwctl.output import Output
from dwctl.session import Client
lazy from dwd.pb.admin.v1 import topology_pb2

app = typer.Typer()


@app.command(epilog="Example: dwctl bucket survive photos zone")
def survive(
    client: Client,
    sink: Output,
    bucket: Annotated[str, typer.Argument(help="The bucket's name.")],
    goal: Annotated[
        str, typer.Argument(help="The failure domain whose loss must be tolerated: device, node, rack, zone or none.")
    ],
    dry_run: DryRunFlag = False,
) -> None:
    """Set a bucket's survival goal. A goal that this cluster cannot meet is rejected.

    Same as `dwctl settings set survival.goal --bucket BUCKET`.
    """
    request = client.settings_pb.SettingsChangeRequest()
    request.wishes.add(name="survival.goal", value=goal, bucket=bucket)
    change_settings(client, sink, request, dry_run=dry_run)
    if not (dry_run or sink.as_json) and (status := fetch_goal(client, bucket)):
        sink.note(f"the goal is {describe_goal(status)}")


def fetch_goal(client: Client, bucket: str) -> topology_pb2.GoalInfo | None:
    """Returns the bucket's survival goal, or None if it has none."""
    reply = client.ask(client.topology.ListGoals, client.topology_pb.ListGoalsRequest(bucket=bucket))
    return next(iter(reply.goals), None)


def describe_goal(found: topology_pb2.GoalInfo) -> str:
    return f"{found.state}: {found.reason}" + (f"; {found.remedy}" if found.remedy else "")
