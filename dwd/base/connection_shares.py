"""Divides a node's incoming gRPC connections between bulk data and everything else.

A daemon opens two connections to each peer, and each of its gateway workers and device processes opens one. gRPC closes
connections beyond its limit without knowing who calls. The server therefore refuses bulk streams on a new connection
before that limit is reached (`dwd.net.rpc.live`), and the child process closes that connection (`Channels.back_off`).
"""

NO_ROOM = "rpc.too_many_connections"
"""The error code that refuses a connection for bulk data. It is Unavailable, so that other devices are tried."""
DAEMON_CONNECTIONS = 2
OPERATOR_CONNECTIONS = 64
"""The connections that stay free for dwctl, joining nodes and renewed certificates, up to a quarter of all."""


def count_bulk_connections(limit: int, peers: int) -> int:
    """Returns how many of `limit` connections may carry bulk data. A limit that is far too low leaves it a quarter."""
    return max(limit // 4, limit - peers * DAEMON_CONNECTIONS - min(OPERATOR_CONNECTIONS, limit // 4))


def count_needed_connections(peers: int, child_processes: int) -> int:
    """Returns a limit under which no bulk data is refused. `child_processes` is the total of all peers."""
    return peers + child_processes + peers * DAEMON_CONNECTIONS + OPERATOR_CONNECTIONS
