"""Finds a node that has the upgrade API.

Release 1.0 lacks that API, so during an upgrade from 1.0 only the upgraded nodes have it.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from dwctl import live_view
from dwctl.invocation import current_invocation
from dwctl.releases import is_older_release
from dwctl.session import STATUS_SECONDS, Client, admin, cluster_status
from dwd.base.errors import DwError, OutcomeUnknown, VersionRefused
from dwd.base.units import join_first_few, natural_sort_key

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import upgrades_pb2

KNOWN_SINCE = "1.1.0"
NOBODY_KNOWS = "upgrade.unknown_to_nodes"
BY_HAND = "switch one node manually with `dwd slot activate RELEASE`; it becomes the canary and runs the upgrade"
RETURN_SECONDS = 180.0
"""How long to wait for the last node of a rollback to drain its connections, stop and start again."""


@contextmanager
def connect_for_upgrade(context: str | None) -> Iterator[Client]:
    """Connects to a node that has the upgrade API, and yields its client.

    Raises VersionRefused if no such node responds, and DwError if connecting fails.
    """
    with admin(context) as first, _connect_to_capable_node(first) as client:
        yield client


@contextmanager
def _connect_to_capable_node(first: Client) -> Iterator[Client]:
    from dwctl.client import connect

    if first.cluster is None or not is_older_release(first.version, KNOWN_SINCE):
        yield first
        return
    nodes = cluster_status(first).nodes
    addresses = [node.grpc for node in nodes if node.version and not is_older_release(node.version, KNOWN_SINCE)]
    if not addresses:
        silent = [node.name for node in nodes if not node.version]
        raise VersionRefused(
            NOBODY_KNOWS,
            f"all reachable nodes run {first.version}, which does not support managed upgrades",
            hint=f"{join_first_few(silent)} may support them; retry once it is back" if silent else BY_HAND,
        )
    # Tokens are accepted at different addresses, which only the token's context lists.
    with connect(
        first.cluster if first.cluster.token else first.cluster.with_addresses_first(addresses), KNOWN_SINCE
    ) as client:
        yield client


def fetch_upgrade_status(first: Client, number: int = 0) -> upgrades_pb2.UpgradeStatus:
    """Returns the status of upgrade `number`, or of the latest upgrade if `number` is 0.

    If no node has the upgrade API, the latest upgrade's status is derived from the node list and the job list.
    """
    try:
        with _connect_to_capable_node(first) as client:
            request = client.upgrades_pb.ShowUpgradeRequest(number=number)
            status: upgrades_pb2.UpgradeStatus = client.ask(
                client.upgrades.ShowUpgrade, request, seconds=STATUS_SECONDS
            )
            return status
    except VersionRefused as error:
        if error.code != NOBODY_KNOWS or number:
            raise
        return _infer_status(first, error)


def _infer_status(client: Client, why: DwError) -> upgrades_pb2.UpgradeStatus:
    status: upgrades_pb2.UpgradeStatus = client.upgrades_pb.UpgradeStatus(summary=why.message, next=why.hint)
    for node in sorted(cluster_status(client).nodes, key=lambda node: natural_sort_key(node.name)):
        status.nodes.add(name=node.name, zone=node.zone, state=node.state, release=node.version)
    request = client.jobs_pb.ListJobsRequest(over=True, kind="upgrade.roll", limit=1)
    for job in client.ask(client.jobs.ListJobs, request, seconds=STATUS_SECONDS).jobs:
        if not job.over:
            status.job.CopyFrom(job)
        elif all(node.release == client.version for node in status.nodes):
            target, last = job.arguments.get("target", ""), status.upgrade
            status.summary = f"the upgrade to {target} was rolled back; {why.message}"
            last.source, last.target, last.phase, last.reason = client.version, target, "rolled back", job.error
            last.job, last.by, last.started_unix_ms = job.job, job.asked_by, job.created_unix_ms
    return status


def wait_for_rollback(context: str | None, nodes: Collection[str], left: str) -> None:
    """Waits until all `nodes` are up and no longer run the release `left`. Raises OutcomeUnknown on timeout.

    A job that rolls back to 1.0 cannot confirm this itself. The last node ends the job first, and only then switches
    its own release.
    """
    deadline, late = current_invocation().deadline(RETURN_SECONDS), list(nodes)
    for status in live_view.poll_cluster(lambda: admin(context), cluster_status, patient=True):
        if not isinstance(status, DwError):
            late = [node.name for node in status.nodes if node.name in nodes and node.version in {"", left}]
        if not late:
            return
        if time.monotonic() >= deadline:
            raise OutcomeUnknown(
                "upgrade.not_back",
                f"the rollback job has finished, but some nodes are not back yet: {join_first_few(late)}",
                hint="see `dwctl node list`; on those nodes, check `dwd slot list` and the log",
            )
