"""Provides what all dwctl commands share: common options, a client that connects on first use, and JSON conversion.

grpc and protobuf together take a third of a second to import, so they are imported when a command first connects.
"""

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache, partial
from typing import Annotated, Any

import typer
lazy from google.protobuf.message import Message

from dwctl.context import ClusterContext, NodeEntry, find_cluster, read_store_name, save_discovered_nodes
from dwctl.invocation import current_invocation
from dwd.base import documents
lazy from dwctl.client import AdminClient
lazy from dwd.pb.admin.v1 import admin_pb2

type Client = "AdminClient"
"""An alias of `AdminClient` that can be used without importing grpc.

A command parameter with this type receives a `LazyClient`.
"""
JsonFlag = Annotated[bool, typer.Option("--json", help="Print JSON for scripts.")]
ContextOption = Annotated[
    str | None,
    typer.Option("--context", help="Context name or cluster.json; default: $DWCTL_CLUSTER, then the current context."),
]
YesFlag = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]
as_document = documents.as_document
GROUP_MAX = (1 << 64) - 1
GroupArgument = Annotated[int, typer.Argument(min=0, max=GROUP_MAX, help="Group number; 0 is the control group.")]
RegionArgument = Annotated[str, typer.Argument(help="Region name, like eu.")]
STATUS_SECONDS = 10.0
"""The timeout for a status call. The node queries all others and waits a few seconds for each."""


class LazyClient:
    """A proxy for `AdminClient` that connects on first use, so that a command can validate input or prompt first.

    Hazard: connecting is not thread-safe, so the first use must come before the command starts threads. The first use
    must also be outside any `try` that catches DwError. That handler would mistake a failure to connect for a failure
    of the call.
    """

    def __init__(self, cleanup: ExitStack, context: str | None) -> None:
        current_invocation().name_store = partial(read_store_name, context)
        self._connect = cache(lambda: cleanup.enter_context(admin(context)))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._connect(), name)


@contextmanager
def admin(context: str | None, *, at: Iterable[str] = ()) -> Iterator[AdminClient]:
    """Connects to the selected cluster. `at` lists extra addresses to try first. Raises DwError."""
    with connected(find_cluster(context).with_addresses_first(at)) as client:
        yield client


@contextmanager
def connected(cluster: ClusterContext) -> Iterator[AdminClient]:
    """Connects to `cluster` and yields the client. Raises DwError.

    After the `with` block succeeds, renews the operator's certificate if that is due.
    """
    from dwctl.client import connect
    from dwctl.renewal import renew_when_due

    with connect(cluster) as client:
        current_invocation().name_store = lambda: (client.cluster or cluster).store_name
        yield client
        renew_when_due(client, client.cluster or cluster)


def cluster_status(client: AdminClient) -> admin_pb2.ClusterStatusReply:
    """Fetches the cluster's status.

    Also saves all node addresses in the context, so that dwctl can still connect when the nodes that it knew are down.
    """
    status = client.ask(client.stub.ClusterStatus, client.pb.ClusterStatusRequest(), seconds=STATUS_SECONDS)
    reporting = [
        *(node for node in status.nodes if node.version),
        *(device for device in status.devices if device.path),
    ]
    for message in reporting:
        _fill_zeros(message)
    if client.cluster is not None:
        nodes = (
            NodeEntry(id=n.id, name=n.name, grpc=n.grpc, s3=n.s3, admin=n.admin, data_dir="") for n in status.nodes
        )
        save_discovered_nodes(client.cluster, nodes, recovery_epoch=status.recovery_epoch, connected=client.address)
    return status


def _fill_zeros(message: Message) -> None:
    """Sets each absent optional scalar field of `message` to zero.

    A node omits figures that it has nothing to report for, whereas dwctl reads an absent field as unknown.
    """
    for field in message.DESCRIPTOR.fields:
        if field.has_presence and field.message_type is None and not message.HasField(field.name):
            setattr(message, field.name, field.default_value)
