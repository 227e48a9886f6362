"""dwctl export: prints the cluster's configuration."""

import json
import sys
from typing import Annotated

import typer

from dwctl.commands.features.apply.plan import PLAN_SECONDS
from dwctl.output import Output, print_exact, print_stderr
from dwctl.session import Client

EXAMPLE = "Example: dwctl export buckets users"


def export(
    client: Client,
    sink: Output,
    sections: Annotated[list[str] | None, typer.Argument(help="Sections, such as buckets; default: all.")] = None,
) -> None:
    """Print the cluster's configuration as YAML, without secrets."""
    from dwd.base.cluster_file.transfer import unpack_content
    from dwd.base.cluster_file.yaml_text import format_yaml

    request = client.cluster_file_pb.ExportClusterFileRequest(sections=sections)
    reply = client.ask(client.cluster_file.ExportClusterFile, request, seconds=PLAN_SECONDS)
    document = json.loads(unpack_content(reply.content, reply.compressed_content) or "{}")
    for note in reply.notes:
        print_stderr(f"note: {note}\n")
    if sink.as_json:
        sink.print_result(document, "")
    else:
        print_exact(format_yaml(document, ascii_only=sys.stdout.encoding != "utf-8"), end="")
