"""dwctl diff: compares configuration files with the cluster."""

import typer

from dwctl.commands.features.apply.plan import PLAN_SECONDS, FilesOption, PruneFlag, format_plan
from dwctl.gaps import reserve_exit_for_findings
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwd.base.exits import Exit

EXAMPLE = "Example: dwctl diff --filename cluster.yaml"


def diff(client: Client, sink: Output, filename: FilesOption, prune: PruneFlag = False) -> None:
    """Compare configuration files with the cluster.

    Exits with 0 if they match, 1 if they differ, and a higher code on an error.
    """
    from dwd.base.cluster_file.reader import read_files

    files = read_files(filename)
    with reserve_exit_for_findings(sink):
        request = client.cluster_file_pb.ClusterFileRequest(**files.pack(), prune=prune, compare=True)
        plan = client.ask(client.cluster_file.PlanClusterFile, request, seconds=PLAN_SECONDS)
    differs = bool(plan.changes or plan.kept)
    if differs or not plan.problems:
        sink.print_result(as_document(plan), format_plan(plan))
    files.raise_problems(plan.problems)
    if differs:
        raise typer.Exit(Exit.FAILED)
