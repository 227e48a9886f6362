"""dwctl raft status: shows the Raft groups once or continuously."""

lazy from rich.console import RenderableType

from dwctl.live_view import poll_cluster, print_and_skip_errors, show
from dwctl.output import Output
from dwctl.session import STATUS_SECONDS, Client, admin, as_document
from dwctl.views import raft_page
lazy from dwd.pb.admin.v1 import consensus_pb2


def show_status(sink: Output, context: str | None, wanted: list[int], *, watch: bool) -> None:
    """Prints the status of the Raft groups in `wanted`, or of all groups if the list is empty.

    With `watch`, keeps refreshing the status. Raises DwError.
    """

    def render_page(status: consensus_pb2.RaftStatusReply, height: int | None) -> RenderableType:
        return raft_page.render_raft_page(status, width=sink.console().width, height=height, whole=bool(wanted))

    if watch:
        answers = poll_cluster(lambda: admin(context), lambda client: fetch_raft_status(client, wanted))
        if sink.on_terminal:
            show(sink.console(), answers, render_page)
        for answer in print_and_skip_errors(sink, answers):
            print_status(sink, answer)
        return
    with admin(context) as client:
        status = fetch_raft_status(client, wanted)
    if sink.on_terminal:
        sink.console().print(render_page(status, None))
    else:
        print_status(sink, status)


def fetch_raft_status(client: Client, groups: list[int]) -> consensus_pb2.RaftStatusReply:
    request = client.raft_pb.RaftStatusRequest(groups=groups)
    return client.ask(client.raft.RaftStatus, request, seconds=STATUS_SECONDS)


def print_status(sink: Output, found: consensus_pb2.RaftStatusReply) -> None:
    """Prints the status as a structured document, or as summary lines and tab-separated tables."""
    lines = (raft_page.title(found), *raft_page.list_raft_problems(found))
    sink.page(lines, raft_page.tables(found), as_document(found))
