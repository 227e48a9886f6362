"""Finds a node with the upgrade API. Release 1.0 lacks it, so only some nodes have it while 1.0 is in the cluster."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from dwctl import live_view
from dwctl.invocation import current
from dwctl.releases import is_before
from dwctl.session import STATUS_SECONDS, Client, admin, cluster_status
from dwd.base.errors import DwError, OutcomeUnknown, VersionRefused
from dwd.base.units import first_few, natural

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import upgrades_pb2

KNOWN_SINCE = "1.1.0"
NOBODY_KNOWS = "upgrade.unknown_to_nodes"
BY_HAND = "switch one node manually with `dwd slot activate RELEASE`; it becomes the canary and runs the upgrade"
RETURN_SECONDS = 180.0
"""The last node of a rollback drains its connections, stops and starts within this time."""


@contextmanager
def upgrade_client(context: str | None) -> Iterator[Client]:
    """Yields a client for a node with the upgrade API. Raises VersionRefused if none answers, and as `admin` does."""
    with admin(context) as first, _hop(first) as client:
        yield client


@contextmanager
def _hop(first: Client) -> Iterator[Client]:
    from dwctl.client import connect

    if first.cluster is None or not is_before(first.version, KNOWN_SINCE):
        yield first
        return
    nodes = cluster_status(first).nodes
    places = [one.grpc for one in nodes if one.version and not is_before(one.version, KNOWN_SINCE)]
    if not places:
        silent = [one.name for one in nodes if not one.version]
        raise VersionRefused(
            NOBODY_KNOWS,
            f"all reachable nodes run {first.version}, which does not support managed upgrades",
            hint=f"{first_few(silent)} may support them; retry once it is back" if silent else BY_HAND,
        )
    # A token is taken at other addresses, which only its context has.
    with connect(first.cluster if first.cluster.token else first.cluster.reached_at(places), KNOWN_SINCE) as client:
        yield client


def upgrade_status(first: Client, number: int = 0) -> upgrades_pb2.UpgradeStatus:
    """Returns the status. If no node has the upgrade API, derives it from the nodes and the jobs."""
    try:
        with _hop(first) as client:
            request = client.upgrades_pb.ShowUpgradeRequest(number=number)
            found: upgrades_pb2.UpgradeStatus = client.ask(client.upgrades.ShowUpgrade, request, seconds=STATUS_SECONDS)
            return found
    except VersionRefused as error:
        if error.code != NOBODY_KNOWS or number:
            raise
        return _from_outside(first, error)


def _from_outside(client: Client, why: DwError) -> upgrades_pb2.UpgradeStatus:
    status: upgrades_pb2.UpgradeStatus = client.upgrades_pb.UpgradeStatus(summary=why.message, next=why.hint)
    for one in sorted(cluster_status(client).nodes, key=lambda one: natural(one.name)):
        status.nodes.add(name=one.name, zone=one.zone, state=one.state, release=one.version)
    request = client.jobs_pb.ListJobsRequest(over=True, kind="upgrade.roll", limit=1)
    for job in client.ask(client.jobs.ListJobs, request, seconds=STATUS_SECONDS).jobs:
        if not job.over:
            status.job.CopyFrom(job)
        elif all(one.release == client.version for one in status.nodes):
            target, last = job.arguments.get("target", ""), status.upgrade
            status.summary = f"the upgrade to {target} was rolled back; {why.message}"
            last.source, last.target, last.phase, last.reason = client.version, target, "rolled back", job.error
            last.job, last.by, last.started_unix_ms = job.job, job.asked_by, job.created_unix_ms
    return status


def await_return(context: str | None, nodes: Collection[str], left: str) -> None:
    """Waits until the nodes are up with another release than the one that was `left`. Raises OutcomeUnknown.

    The job of a rollback to 1.0 cannot tell that: its last node ends the job first, and switches afterwards.
    """
    deadline, late = current().deadline(RETURN_SECONDS), list(nodes)
    for found in live_view.follow(lambda: admin(context), cluster_status, patient=True):
        if not isinstance(found, DwError):
            late = [one.name for one in found.nodes if one.name in nodes and one.version in {"", left}]
        if not late:
            return
        if time.monotonic() >= deadline:
            raise OutcomeUnknown(
                "upgrade.not_back",
                f"the rollback job has finished, but some nodes are not back yet: {first_few(late)}",
                hint="see `dwctl node list`; on those nodes, check `dwd slot list` and the log",
            )
