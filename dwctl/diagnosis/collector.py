"""Collects the files of a support bundle concurrently, each with its own deadline.

Each node's files are requested through the node that dwctl is connected to. If that node cannot reach another node,
dwctl connects to the other node directly. The logs of such a partitioned node are often the most useful.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

lazy from google.protobuf.message import Message

from dwctl.context import NodeEntry
from dwctl.diagnosis import doctor_page
from dwctl.diagnosis.archive import Archive
from dwctl.session import Client, as_document
from dwctl.tables import Line, lay_out_table
from dwctl.views import status_page
from dwd.base.errors import DeadlineExceeded, DwError, Unavailable
lazy from dwd.pb.admin.v1 import admin_pb2

PIECE_SECONDS = 10.0
AT_ONCE = 24
EVENTS_MAX = 1_000
TEXT_COLUMNS = 120
SETTINGS = "settings.json"
NODE_PIECES = ("warnings.jsonl", "machine.json", SETTINGS, "stacks.txt", "log.jsonl", "metrics.txt")
"""The files to collect from each node. The most useful come first, in case the bundle reaches its size limit."""


class Collector:
    """Fetches diagnostic files from the cluster and its nodes, and adds them to one support bundle."""

    def __init__(self, client: Client, archive: Archive) -> None:
        self._client = client
        self._archive = archive
        self._unreached: dict[NodeEntry, list[str]] = {}

    def collect(self, nodes: Sequence[NodeEntry], advance: Callable[[int, int], None]) -> None:
        """Collects all files.

        After each file, even a failed one, calls `advance` with the finished and total counts.
        """
        work = [partial(self._collect_cluster_file, *arguments) for arguments in _list_cluster_requests(self._client)]
        work += [partial(self._collect_node_file, self._client, node, name) for name in NODE_PIECES for node in nodes]
        _run_concurrently(work, advance)
        _run_concurrently(
            [partial(self._collect_over_direct_connection, *arguments) for arguments in self._unreached.items()],
            lambda *_: None,
        )

    def _collect_cluster_file(self, name: str, method: Callable[..., Message], request: Message) -> None:
        try:
            reply: Any = self._client.ask(method, request, seconds=PIECE_SECONDS)
        except DwError as error:
            self._archive.record_missing(f"cluster/{name}.json", error.message)
            return
        self._archive.add(f"cluster/{name}.json", _to_json(reply))
        if name == "status":
            self._archive.add("status.txt", _format_status(reply))
        elif name == "doctor":
            self._archive.add("doctor.txt", _to_text(doctor_page.render_report(reply, TEXT_COLUMNS, everything=True)))

    def _collect_node_file(self, client: Client, node: NodeEntry, name: str) -> None:
        path = f"nodes/{node.name or node.id}/{name}"
        try:
            if name == SETTINGS:
                request = client.pb.ListSettingsRequest(node=node.id)
                self._archive.add(path, _to_json(client.ask(client.stub.ListSettings, request, seconds=PIECE_SECONDS)))
            else:
                wanted = client.diagnosis_pb.GetPieceRequest(node=node.id, name=name)
                piece = client.ask(client.diagnosis.GetPiece, wanted, seconds=PIECE_SECONDS)
                self._archive.add(path, piece.content.decode(errors="replace"), cut_bytes=piece.cut_bytes)
        except DwError as error:
            self._archive.record_missing(path, error.message)
            if client is self._client and isinstance(error, Unavailable | DeadlineExceeded):
                self._unreached.setdefault(node, []).append(name)

    def _collect_over_direct_connection(self, node: NodeEntry, names: Iterable[str]) -> None:
        from dwctl.client import connect

        cluster = self._client.cluster
        if cluster is None or cluster.token is not None:  # nodes do not report their addresses for token access
            return
        with suppress(DwError), connect(replace(cluster, nodes=(node,))) as client:
            _run_concurrently([partial(self._collect_node_file, client, node, name) for name in names], lambda *_: None)


def _list_cluster_requests(client: Client) -> Iterator[tuple[str, Callable[..., Any], Message]]:
    """Yields the name, RPC and request for each file that describes the whole cluster.

    The replies contain no secrets and no object data.
    """
    yield "status", client.stub.ClusterStatus, client.pb.ClusterStatusRequest()
    yield "doctor", client.diagnosis.RunChecks, client.diagnosis_pb.RunChecksRequest()
    yield "events", client.events.ListEvents, client.events_pb.ListEventsRequest(latest=True, limit=EVENTS_MAX)
    yield "jobs", client.jobs.ListJobs, client.jobs_pb.ListJobsRequest(over=True)
    yield "shards", client.shards.ListShards, client.shards_pb.ListShardsRequest()
    yield "shard-decisions", client.shards.ListShardDecisions, client.shards_pb.ListShardDecisionsRequest(limit=200)
    yield "settings", client.settings.ListClusterSettings, client.settings_pb.ListClusterSettingsRequest()
    yield "setting-versions", client.settings.ListSettingVersions, client.settings_pb.ListSettingVersionsRequest()
    yield "goals", client.topology.ListGoals, client.topology_pb.ListGoalsRequest()
    yield "autopilot", client.topology.ShowAutopilot, client.topology_pb.ShowAutopilotRequest()
    yield "raft", client.raft.RaftStatus, client.raft_pb.RaftStatusRequest()
    yield "recoveries", client.raft.ListRecoveries, client.raft_pb.ListRecoveriesRequest()
    yield "heal", client.healing.HealStatus, client.heal_pb.HealStatusRequest()
    yield "repairs", client.healing.ListRepairs, client.heal_pb.ListRepairsRequest()
    yield "devices", client.devices.ListDevices, client.devices_pb.ListDevicesRequest()
    yield "layout", client.layouts.ShowLayout, client.layout_pb.ShowLayoutRequest()
    yield "workers", client.stub.ListWorkers, client.pb.ListWorkersRequest()
    yield "buckets", client.stub.ListBuckets, client.pb.ListBucketsRequest()
    yield "backups", client.backups.ListBackupPolicies, client.backups_pb.ListBackupPoliciesRequest()


def _run_concurrently(work: Sequence[Callable[[], None]], advance: Callable[[int, int], None]) -> None:
    pool = ThreadPoolExecutor(AT_ONCE)
    try:
        for done, future in enumerate(as_completed([pool.submit(task) for task in work]), 1):
            future.result()
            advance(done, len(work))
    finally:
        # Calls that are under way end with their channel, which the caller closes.
        pool.shutdown(wait=False, cancel_futures=True)


def _to_json(message: Message) -> str:
    return json.dumps(as_document(message), indent=1) + "\n"


def _to_text(lines: Iterable[Line]) -> str:
    return "".join("".join(text for text, _ in line).rstrip() + "\n" for line in lines)


def _format_status(status: admin_pb2.ClusterStatusReply) -> str:
    head = "\n".join([status_page.title(status), *status_page.summary_lines(status), *status.reasons]) + "\n"
    return "\n".join(
        [head, *(_to_text(lay_out_table(section, TEXT_COLUMNS)) for section in status_page.tables(status))]
    )
