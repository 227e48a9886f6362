"""Twenty servers of 32 cores and 12 disks stay within every limit, at the defaults and the shipped service files.

tests/integration/test_bulk_lanes.py compares the counts and the memory of a socket with real daemons.
"""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.connection_shares import count_bulk_connections
from dwd.base.limits import DEVICE_PROCESS_BYTES, PROCESS_BYTES, SHARD_PROCESS_BYTES, SQL_BYTES_MIN
from dwd.base.units import GIB
from dwd.net.rpc.admission import Limits
from dwd.net.rpc.bulk.listener import HANDSHAKES_MAX
from dwd.net.rpc.bulk.tickets import CALL_BYTES, SOCKET_BYTES, get_bulk_socket_limit
from dwd.net.rpc.live import STREAMS_A_CONNECTION
from dwd.node.config import descriptors
from dwd.node.config.client_limits import choose_shard_processes
from dwd.node.config.load import load
from dwd.node.config.settings import Settings
from dwd.runtime import resources
from perf.harness.socket_counts import DAEMON_STREAMS, DEVICE_STREAMS, WORKER_STREAMS, Servers

ROOT = Path(__file__).resolve().parents[4]
NODES, CORES, DISKS, MEMORY = 20, 32, 12, 64 * GIB
DESCRIPTOR_LIMITS = {
    path: int(re.findall(r"(?i)nofile\W+(\d+)", (ROOT / path).read_text())[0])
    for path in ("deploy/systemd/dwd.service", "deploy/docker/compose.yaml")
} | {"the service file of 1.3": 65_536}


@pytest.fixture
def settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Settings:
    monkeypatch.setattr(resources, "cores", lambda *_: CORES)
    monkeypatch.setattr(resources, "memory_bytes", lambda *_: MEMORY)
    path = tmp_path / "dwd.toml"
    path.write_text("".join(f'[[device]]\npath = "/srv/disk{disk}"\n' for disk in range(DISKS)))
    return load(path, {})


@pytest.fixture
def servers(settings: Settings) -> Servers:
    assert (settings.gateway.workers, settings.blocks.device_processes) == (resources.WORKERS_MAX, True)
    return Servers(nodes=NODES, workers=settings.gateway.workers, devices=len(settings.devices))


@pytest.mark.parametrize("limit", DESCRIPTOR_LIMITS.values(), ids=DESCRIPTOR_LIMITS.keys())
def test_every_stream_gets_a_socket_and_a_descriptor(settings: Settings, servers: Servers, limit: int) -> None:
    budget = descriptors.compute_fd_budget(settings, limit)
    assert not budget.is_too_low
    assert budget.store + budget.s3 + budget.grpc + budget.admin + budget.sql <= limit
    assert servers.served_by_node <= budget.bulk <= budget.store
    assert servers.count_opened(DAEMON_STREAMS) <= get_bulk_socket_limit(limit)
    assert servers.grpc_connections <= budget.grpc // 2, "half is left for dwctl, and for renewed certificates"
    assert budget.s3 >= 32_000

    own_files = descriptors.FILES_OF_PROCESS + descriptors.FILES_A_DEVICE
    assert own_files + 2 * servers.served_by_process + servers.count_opened(DEVICE_STREAMS) <= limit
    assert own_files + budget.s3 // servers.workers + servers.count_opened(WORKER_STREAMS) <= limit


def test_grpc_connections_of_a_thousand_such_servers_fit(settings: Settings, servers: Servers) -> None:
    limit, largest = DESCRIPTOR_LIMITS["deploy/systemd/dwd.service"], replace(servers, nodes=1_000)
    budget = descriptors.compute_fd_budget(settings, limit, peers=largest.nodes - 1)
    with_bulk_data = largest.grpc_connections - (largest.nodes - 1)  # Raft has one of each node for itself
    assert with_bulk_data <= count_bulk_connections(budget.grpc, largest.nodes - 1)
    assert max(WORKER_STREAMS, DEVICE_STREAMS) <= STREAMS_A_CONNECTION
    assert budget.s3 >= 64_000


def test_clients_lose_no_connection_to_grpc_in_a_cluster_of_twenty(settings: Settings) -> None:
    fixed = settings.model_copy(update={"limits": settings.limits.model_copy(update={"grpc_connections_max": 2_048})})
    for limit in (65_536, 131_072):
        default, with_fixed = (descriptors.compute_fd_budget(one, limit, NODES - 1) for one in (settings, fixed))
        assert (default.s3, default.admin) == (with_fixed.s3, with_fixed.admin)


def test_grpc_limit_grows_only_into_memory_and_only_when_it_is_not_set(monkeypatch: pytest.MonkeyPatch) -> None:
    def choose(memory: int, **limits: int) -> int:
        monkeypatch.setattr(resources, "memory_bytes", lambda *_: memory)
        settings = Settings.model_validate({"gateway": {"workers": 4}, "limits": limits})
        return descriptors.compute_fd_budget(settings, 131_072).grpc

    assert [choose(GIB // 2), choose(2 * GIB), choose(64 * GIB)] == [2_048, 4_096, 7_057]
    assert [choose(64 * GIB, grpc_connections_max=count) for count in (16, 2_048)] == [16, 2_048]


def test_calls_and_handshakes_fit(settings: Settings, servers: Servers) -> None:
    assert servers.count_opened(DAEMON_STREAMS) // (NODES - 1) <= Limits().streams_per_connection // 2
    assert (NODES - 1) * (1 + servers.workers + servers.devices) <= HANDSHAKES_MAX
    streams_over_grpc = servers.served_by_process  # if no bulk port can be reached
    assert streams_over_grpc <= settings.limits.calls_max * 2 // 3, "a third is left for Raft and for requests"
    assert streams_over_grpc // (NODES - 1) <= settings.limits.calls_per_peer_max // 2


def test_memory_suffices_when_the_buffers_of_all_sockets_are_full(settings: Settings, servers: Servers) -> None:
    def opened_bytes(streams: int) -> int:
        return servers.count_opened(streams) * (SOCKET_BYTES + CALL_BYTES)

    served_bytes = servers.served_by_process * SOCKET_BYTES
    worker = PROCESS_BYTES + opened_bytes(WORKER_STREAMS)
    device = DEVICE_PROCESS_BYTES + served_bytes + opened_bytes(DEVICE_STREAMS)
    daemon = PROCESS_BYTES + served_bytes + opened_bytes(DAEMON_STREAMS) + servers.served_by_node * CALL_BYTES
    others = choose_shard_processes(settings) * SHARD_PROCESS_BYTES + SQL_BYTES_MIN
    assert max(worker, device) <= settings.gateway.worker_bytes_max
    assert daemon + servers.workers * worker + servers.devices * device + others <= MEMORY * 2 // 3


def test_configured_number_of_bulk_sockets_is_served_and_needs_its_descriptors() -> None:
    default = descriptors.compute_fd_budget(Settings(), 65_536)
    for count in (10, 50_000):
        budget = descriptors.compute_fd_budget(Settings.model_validate({"rpc": {"bulk_sockets_max": count}}), 65_536)
        assert budget.bulk == count
        assert budget.needed - default.needed == count - get_bulk_socket_limit(65_536)
