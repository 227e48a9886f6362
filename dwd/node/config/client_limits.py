"""Chooses the client limits that are not configured, based on this machine's resources."""

from math import ceil

from dwd.api.config import Gateway
from dwd.base.connection_shares import count_needed_connections
from dwd.base.limits import SHARD_PROCESS_BYTES, SQL_BYTES_MIN
from dwd.base.units import KIB, MIB
from dwd.net.http.transfer import TRANSFER_BYTES
from dwd.node.config.settings import Settings
from dwd.runtime import resources

S3_CONNECTIONS_MIN = 1_024
S3_CONNECTIONS_MAX = 8_192
"""The upper bound on the automatic limit of S3 connections, per process.

One event loop cannot sustain more concurrent transfers.
"""
ADMIN_CONNECTIONS_MIN = 128
ADMIN_CONNECTIONS_MAX = 4_096
MEMORY_PER_S3_CONNECTION = 512 * KIB
MEMORY_PER_ADMIN_CONNECTION = 2 * MIB
MEMORY_PER_GRPC_CONNECTION = 512 * KIB
PEERS_MAX = 999
"""The other nodes of the largest cluster that dwd is designed for."""
WORKER_REQUESTS_MIN = 128


def choose_s3_connections(settings: Settings) -> int:
    """Returns the node's limit on S3 connections, assuming enough file descriptors."""
    by_memory = max(S3_CONNECTIONS_MIN, resources.memory_bytes() // MEMORY_PER_S3_CONNECTION)
    return settings.limits.s3_connections_max or min(by_memory, S3_CONNECTIONS_MAX * max(1, settings.gateway.workers))


def choose_admin_connections(settings: Settings) -> int:
    """Returns the node's limit on admin connections, assuming enough file descriptors."""
    by_memory = max(ADMIN_CONNECTIONS_MIN, resources.memory_bytes() // MEMORY_PER_ADMIN_CONNECTION)
    return settings.limits.admin_connections_max or min(by_memory, ADMIN_CONNECTIONS_MAX)


def choose_grpc_connections(settings: Settings) -> int:
    """Returns the node's limit on gRPC connections, assuming enough file descriptors.

    gRPC cannot change it while the node runs, so it must already fit the largest cluster of nodes like this one.
    """
    limits = settings.limits
    if "grpc_connections_max" in limits.model_fields_set:
        return limits.grpc_connections_max
    needed = count_grpc_connections(settings, PEERS_MAX)
    return max(limits.grpc_connections_max, min(needed, resources.memory_bytes() // MEMORY_PER_GRPC_CONNECTION))


def count_grpc_connections(settings: Settings, peers: int) -> int:
    """Returns the limit on gRPC connections that suffices for this many other nodes like this one."""
    children = settings.gateway.workers + (len(settings.devices) if settings.blocks.device_processes else 0)
    return count_needed_connections(peers, peers * children)


def choose_connections_per_address(connections: int) -> int:
    """Returns the connection limit of one client address, which is 7/8 of `connections`.

    The limit is high because many clients may share one NAT address.
    """
    return ceil(connections * 7 / 8)


def choose_transfers(settings: Settings, connections: int, *, workers: int = 0) -> int:
    """Returns one process's limit on large uploads and downloads in progress.

    A quarter of the process's connections stay free for small requests.
    """
    processes = max(1, workers)
    memory = resources.memory_bytes() // 2 // processes
    if workers:  # a worker that outgrows its limit is replaced, which would cut its transfers
        memory = min(memory, settings.gateway.worker_bytes_max * 3 // 4)
    wanted = ceil(settings.limits.transfers_max / processes) or ceil(memory / TRANSFER_BYTES)
    return min(wanted, ceil(connections * 3 / 4))


def choose_worker_bytes(settings: Settings) -> int:
    """Returns the default memory limit (`worker_bytes_max`) of a gateway worker, an extra process that serves S3.

    A container that reaches its memory limit can be killed as a whole. The default is therefore at most one worker's
    share of the container's memory.
    """
    workers, ceiling = settings.gateway.workers, Gateway().worker_bytes_max
    if not workers:
        return ceiling
    device_processes = len(settings.devices) if settings.blocks.device_processes else 0
    share = resources.count_spare_bytes(0, device_processes) // workers
    return min(ceiling, max(resources.WORKER_BYTES_MIN, share))


def choose_shard_processes(settings: Settings) -> int:
    """Returns the number of child processes that run metadata shards: one for every two gateway workers.

    The number is limited by the memory that remains after the other processes and SQL queries have their share.
    """
    workers = settings.gateway.workers
    device_processes = len(settings.devices) if settings.blocks.device_processes else 0
    spare_bytes = max(0, resources.count_spare_bytes(workers, device_processes) - SQL_BYTES_MIN)
    return min(ceil(workers / 2), spare_bytes // SHARD_PROCESS_BYTES, settings.raft.shard_processes_max)


def divide_limit(total: int, processes: int, *, least: int) -> int:
    """Divides a node-wide limit among processes. Each gets at least `least`, or `total` if that is smaller."""
    return max(ceil(total / processes), min(total, least))
