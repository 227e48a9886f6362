"""Divides the process's file descriptors. Storage gets all that it may need, and connections get the rest.

* Storage needs descriptors for databases (3 per writer, 2 per reader), open volumes, the Raft log, gRPC channels and
  bulk sockets. It also keeps a reserve.
* The S3, admin, gRPC and SQL listeners get their configured connection limits. If there are too few descriptors, all
  these limits shrink by the same factor.
* A connection limit that is not configured starts from a base value, and grows as far as the remaining descriptors
  allow. Bulk sockets from other nodes come first, and take at most half of those descriptors. gRPC grows once
  clients have all that they want. In a large cluster, it grows once they have CLIENT_CONNECTIONS_FIRST connections.

Invariant: connections never use descriptors that storage may need. The exception is a descriptor limit so low that
connections would get almost none. `FdBudget.is_too_low` is then true.
"""

from dwd.base.connection_shares import DAEMON_CONNECTIONS
from dwd.net.rpc.bulk.tickets import SERVED_A_PROCESS, BulkMode, get_bulk_socket_limit
from dwd.node.config.client_limits import (
    ADMIN_CONNECTIONS_MIN,
    PEERS_MAX,
    choose_admin_connections,
    choose_grpc_connections,
    choose_s3_connections,
    count_grpc_connections,
)
from dwd.node.config.settings import Settings
from dwd.runtime.config.fd_budget import FdBudget

WRITER_FILES = 3
"""The files that a database writer keeps open: the database, its write-ahead log, and the log's index."""
READER_FILES = 2
READERS_A_GROUP = 3
READ_GROUPS_MAX = 64
"""The most Raft groups assumed to have open database readers.

It must equal `dwd.meta.store.databases.READERS_MAX`.
"""
FILES_A_DEVICE = 64 + 8
"""The open files per device: its cached volumes (data files), the volume being written, the index and the lock.

See `dwd.blocks.devices.volumes.open_files`.
"""
FILES_OF_LOG = 32
FILES_OF_PROCESS = 192
"""The descriptors for the event loop, thread pipes, logs, snapshots, and channels to a few hundred nodes."""
S3_CONNECTIONS_BASE = 4_096
CLIENT_CONNECTIONS_FIRST = 36_864
"""The S3 and admin connections that get descriptors before a large cluster's gRPC connections do."""
CONNECTIONS_MIN = 64
"""The minimum number of connections for all listeners together, however low the descriptor limit is."""


def compute_fd_budget(settings: Settings, limit: int, peers: int = 0) -> FdBudget:
    """Divides `limit` file descriptors between the store and the listeners, on a node that has `peers` other nodes."""
    bounds = settings.limits
    chosen = {"s3": choose_s3_connections(settings), "admin": choose_admin_connections(settings)}
    wanted = {
        "s3": bounds.s3_connections_max or min(chosen["s3"], S3_CONNECTIONS_BASE),
        "grpc": bounds.grpc_connections_max,
        "admin": bounds.admin_connections_max or ADMIN_CONNECTIONS_MIN,
        **({"sql": settings.postgres.connections_max} if settings.postgres.enabled else {}),
    }
    opened, served, served_max = _choose_bulk_sockets(settings, limit)
    store = (
        settings.raft.open_databases * WRITER_FILES
        + min(settings.raft.open_databases, READ_GROUPS_MAX) * READERS_A_GROUP * READER_FILES
        + len(settings.devices) * FILES_A_DEVICE
        + FILES_OF_LOG
        + FILES_OF_PROCESS
        + opened
        + served
    )
    total = sum(wanted.values())
    needed = store + total
    more_served = min(served_max - served, max(0, limit - needed) // 2)
    store += more_served
    for_clients = sum(chosen.values())
    if count_grpc_connections(settings, 2 * peers) > bounds.grpc_connections_max:  # the cluster could not double
        for_clients = min(for_clients, CLIENT_CONNECTIONS_FIRST)
    for_clients = max(0, for_clients - wanted["s3"] - wanted["admin"])
    more_accepted, more_dialed = _grow_grpc(settings, limit - store - total - for_clients)
    wanted["grpc"] += more_accepted
    total += more_accepted
    store += more_dialed
    left = max(CONNECTIONS_MIN, limit - store, limit // 4)
    if left < total:
        wanted = {name: max(8, count * left // total) for name, count in wanted.items()}
    elif growth := sum(count - wanted[name] for name, count in chosen.items()):
        for name, count in chosen.items():
            wanted[name] += (count - wanted[name]) * min(growth, left - total) // growth
    return FdBudget(limit=limit, needed=needed, store=store, bulk=served + more_served, **wanted)


def _grow_grpc(settings: Settings, spare: int) -> tuple[int, int]:
    """Returns how many of `spare` descriptors go to further gRPC connections: incoming ones, then outgoing ones."""
    accepted = choose_grpc_connections(settings) - settings.limits.grpc_connections_max
    dialed = PEERS_MAX * DAEMON_CONNECTIONS
    granted = min(accepted + dialed, spare) if accepted and spare > 0 else 0
    return accepted * granted // (accepted + dialed), dialed * granted // (accepted + dialed)


def _choose_bulk_sockets(settings: Settings, limit: int) -> tuple[int, int, int]:
    """Returns how many bulk sockets the daemon may open, and how many the node serves at least and at most.

    The daemon holds a descriptor for each served socket, even if a device process uses the socket.
    """
    if settings.rpc.bulk is BulkMode.OFF:
        return 0, 0, 0
    opened, configured = get_bulk_socket_limit(limit), settings.rpc.bulk_sockets_max
    served_max = SERVED_A_PROCESS * (1 + (len(settings.devices) if settings.blocks.device_processes else 0))
    return opened, configured or min(opened, served_max), configured or served_max


def describe_fd_budget(found: FdBudget) -> str:
    """Formats the budget as one line."""
    return (
        f"{found.limit} file descriptors, {found.needed} needed: {found.store} for the store, connections "
        f"{found.s3} S3, {found.grpc} gRPC, {found.admin} admin{f', {found.sql} SQL' if found.sql else ''}"
    )
