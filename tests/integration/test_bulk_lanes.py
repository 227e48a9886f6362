"""Real daemons that move fragments over bulk sockets."""

import asyncio
import json
import os
import re
from pathlib import Path
from types import SimpleNamespace
from urllib.request import urlopen

import pytest

from dwd.base.connection_shares import count_bulk_connections
from dwd.base.ids import parse_hex_id
from dwd.blocks.rpc.client import LANE
from dwd.net.pki import identity as identities
from dwd.net.rpc.bulk.dialer import BulkDialer
from dwd.net.rpc.bulk.fallbacks import Cause
from dwd.net.rpc.bulk.tickets import CALL_BYTES, SOCKET_BYTES, BulkMode
from dwd.net.rpc.channels import Channels
from dwd.node.config.load import load
from dwd.runtime.clock import SystemClock
from dwd.runtime.processes import find_lock_holder, resident_bytes
from perf.harness.cluster import families
from perf.harness.full_store import BUCKET, CHILD_PROCESSES, open_full_store
from perf.harness.socket_counts import WORKER_STREAMS, Servers
from tests.support.daemons.clients import Anywhere
from tests.support.daemons.harness import Cluster, until

pytestmark = [pytest.mark.integration, pytest.mark.campaign]


@pytest.mark.parametrize("mode", ["clear", "tls"])
def test_objects_take_lanes_and_outlive_a_node(tmp_path: Path, mode: str) -> None:
    cluster, content = Cluster(tmp_path, 3), os.urandom(9 << 20)
    cluster.env["DWD_RPC_BULK"] = mode
    try:
        client = Anywhere(cluster.up())
        client.call(lambda s3: s3.create_bucket(Bucket="lanes"))
        client.put("lanes", "key", content)
        pages = []
        for node in cluster.document["nodes"]:
            with urlopen(f"http://{node['admin']}/metrics", timeout=60) as answer:
                pages.append(answer.read().decode())
        assert re.search(rf'(?m)^dwd_rpc_bulk_streams_total.*way="{mode}"', "".join(pages))
        cluster.act("kill", "n3")
        assert client.get("lanes", "key") == content
    finally:
        cluster.down()


def test_workers_open_as_many_sockets_as_computed_and_doctor_names_a_refused_one() -> None:
    servers = Servers(nodes=2, workers=2, devices=2)
    of_workers = servers.nodes * servers.workers * servers.count_opened(WORKER_STREAMS)
    environment = CHILD_PROCESSES | {"DWD_GATEWAY_WORKERS": "2"}
    with open_full_store(nodes=2, devices=2, profile="auto", environment=environment) as store:

        def put_through_all_workers() -> None:
            for size in (30_000, 400_000):
                load = {"bucket": BUCKET, "prefix": f"{size}", "verb": "put", "size": size}
                assert not store.cluster.ask(spread=True, concurrency=32, seconds=60, count=64, **load).errors

        def count_tcp_sockets_of_workers() -> int:
            """Counts the connections from gateway workers to bulk ports, as the kernel lists them."""
            put_through_all_workers()
            return sum(count_connections(pid, bulk_ports) for pid in workers)

        def ask_doctor() -> str:
            put_through_all_workers()
            return json.dumps(store.dwctl("doctor", check=False))

        members = [pid for family in families(store.cluster.pids) for pid in family]
        workers = [pid for pid in members if b"gateway_workers" in Path(f"/proc/{pid}/cmdline").read_bytes()]
        nodes = json.loads((store.folder / "cluster.json").read_text())["nodes"]
        named = {int(node[name].rpartition(":")[2]) for node in nodes for name in ("grpc", "s3", "admin")}
        bulk_ports = {local for pid in store.cluster.pids for local, remote in list_ports(pid) if not remote} - named
        until("the workers use every stream", lambda: count_tcp_sockets_of_workers() >= of_workers)
        assert "no bulk socket" not in ask_doctor()
        assert count_tcp_sockets_of_workers() == of_workers
        assert of_workers <= store.sum_metric("dwd_rpc_bulk_served") <= servers.nodes * servers.served_by_node
        grpc_ports = {int(node["grpc"].rpartition(":")[2]) for node in nodes}
        assert [count_connections(pid, grpc_ports) for pid in workers] == [1] * len(workers)

        store.dev("stop", "n2")
        store.environment["DWD_RPC_BULK_SOCKETS_MAX"] = "6"
        store.dev("start", "n2")
        store.dwctl("wait", "cluster=healthy", "--timeout", "120s")
        until("doctor warns", lambda: "from n1: it has reached its limit of 6" in ask_doctor())


def test_node_with_too_few_grpc_connections_keeps_room_for_raft_and_dwctl() -> None:
    environment = CHILD_PROCESSES | {"DWD_GATEWAY_WORKERS": "5"}
    with open_full_store(nodes=3, devices=1, profile="auto", environment=environment) as store:
        port = int(json.loads((store.folder / "cluster.json").read_text())["nodes"][2]["grpc"].rpartition(":")[2])
        members = [pid for family in families(store.cluster.pids[:2]) for pid in family]
        workers = [pid for pid in members if b"gateway_workers" in Path(f"/proc/{pid}/cmdline").read_bytes()]

        def count(pids: list[int]) -> int:
            """Returns the gRPC connections from these processes to n3."""
            return sum(count_connections(pid, {port}) for pid in pids)

        def put_and_count(pids: list[int]) -> int:
            load = {"bucket": BUCKET, "prefix": "p", "verb": "put", "size": 400_000}
            assert not store.cluster.ask(spread=True, concurrency=32, seconds=60, count=96, **load).errors
            return count(pids)

        until("every worker is connected", lambda: put_and_count(workers) == len(workers) == 10)
        assert put_and_count(members) <= Servers(nodes=3, workers=5, devices=1).grpc_connections
        assert "grpc_connections_max" not in json.dumps(store.dwctl("doctor", check=False))

        store.dev("stop", "n3")
        store.environment["DWD_LIMITS_GRPC_CONNECTIONS_MAX"] = "16"
        store.dev("start", "n3")
        store.dwctl("wait", "cluster=healthy", "--timeout", "120s")
        for _ in range(3):
            put_and_count(workers)
            until("refused workers disconnect", lambda: count(workers) <= count_bulk_connections(16, 2), seconds=20)
        assert "the limit is 16 connections, but 3 nodes need 82" in json.dumps(store.dwctl("doctor", check=False))


def test_node_serves_more_sockets_than_calls_within_their_memory_budget(tmp_path: Path, monkeypatch) -> None:
    count, cluster = 300, Cluster(tmp_path, 1)
    monkeypatch.setattr("dwd.net.rpc.bulk.dialer.get_bulk_socket_limit", lambda: count)
    monkeypatch.setattr("dwd.net.rpc.bulk.dialer.CONNECT_SECONDS", 60)  # a busy machine is no firewall
    cluster.env |= {"DWD_BLOCKS_DEVICE_PROCESSES": "true", "DWD_LIMITS_CALLS_MAX": "100"}
    cluster.env |= {"DWD_LIMITS_CALLS_PER_PEER_MAX": "50"}

    async def open_sockets_and_check() -> None:
        identity = identities.load(load(cluster.config("n1"), {}).node.identity_dir, clock=SystemClock())
        channels = Channels(identity.credential, SimpleNamespace(address=lambda _: cluster.node("n1")["grpc"]))
        dialer, sockets = BulkDialer(channels, BulkMode.TLS), []
        before = list(map(resident_bytes, pids))
        try:
            for _ in range(count):
                opened = await dialer.open_socket(identity.node_id, lane=LANE, part=parse_hex_id(device["id"]))
                assert not isinstance(opened, Cause)
                sockets.append(opened)
            in_daemon, in_device = ((resident_bytes(pid) - was) / count for pid, was in zip(pids, before, strict=True))
            assert in_daemon <= CALL_BYTES
            assert in_device <= SOCKET_BYTES
            assert cluster.dwctl("device", "list").good().json["devices"]
        finally:
            for opened in sockets:
                opened.cut()
            await channels.close()

    try:
        (device,) = cluster.up().dwctl("device", "list").good().json["devices"]
        pids = [cluster.node("n1")["pid"], find_lock_holder(Path(device["path"]) / "lock")]
        asyncio.run(open_sockets_and_check())
    finally:
        cluster.down()


def list_ports(pid: int) -> list[tuple[int, int]]:
    """Returns the local and remote port of each TCP socket of the process. A listener's remote port is 0."""
    links = {os.path.realpath(link).rpartition("/")[2] for link in Path(f"/proc/{pid}/fd").iterdir()}
    tables = [table for name in ("tcp", "tcp6") if (table := Path(f"/proc/{pid}/net/{name}")).exists()]
    rows = [line.split() for table in tables for line in table.read_text().splitlines()[1:]]
    return [(int(row[1][-4:], 16), int(row[2][-4:], 16)) for row in rows if f"socket:[{row[9]}]" in links]


def count_connections(pid: int, ports: set[int]) -> int:
    return sum(remote in ports for _, remote in list_ports(pid))
