"""Defines the gRPC options of both clients and servers. They are in one module because they depend on each other.

* A peer that stops answering (power loss, SIGSTOP, cut cable) is noticed within PING_MS + PING_TIMEOUT_MS, even on an
  idle connection. The server must allow pings that often.
* ping_timeout_ms must be set too. In grpcio 1.85, keepalive_timeout_ms alone never fires. A lost ping is noticed only
  after ping_timeout_ms, which is a minute by default.
* A node's server uses the longer `wide_area` timeouts for all callers, because any caller may be dwctl behind a slow
  link. The streams of an unreachable node still end early. The server ends them when calls to that node fail
  (`Routes.on_unreachable`).
* Messages are bounded by MESSAGE_BYTES_MAX both ways.
* HTTP/2 frame sizes, windows and write buffers keep gRPC's defaults, because larger ones made no measurable difference.
* The server closes a new connection at once if it is beyond the connection limit. It also closes one whose handshake
  takes longer than HANDSHAKE_MS (gRPC's default is two minutes).
* There is no connection limit per address. A peer must present its certificate before it can send anything, and calls
  are limited per peer (`dwd.net.rpc.live`).
* Connections never go through a proxy named in the environment, and never share a port with a second daemon.
"""

from collections.abc import Sequence

from dwd.base.errors import InvariantViolation
from dwd.base.limits import CHUNK_BYTES, MESSAGE_BYTES_MAX, SLOW_LINK_KEEPALIVE
from dwd.base.units import KIB

PING_MS = 1_000
PING_TIMEOUT_MS = 2_000
PING_INTERVAL_ALLOWED_MS = 500
BACKOFF_FIRST_MS = 100
BACKOFF_MAX_MS = 200
"""The longest pause between reconnect attempts. It is short, so that peers quickly reach a restarted node."""
RESOLVE_MS = 1_000
"""The minimum interval between DNS lookups after failures. gRPC's default of 30 s is too slow if a host moves."""
CONNECT_MS = 2_000
"""How long one attempt to connect (TCP and TLS) may take. gRPC reads this from `min_reconnect_backoff_ms`."""
METADATA_BYTES_MAX = 16 * KIB
HANDSHAKE_MS = 10_000
IDLE_MS = 5_000
"""How long a channel with `close_idle` keeps a connection that has no calls. gRPC may take twice as long."""

if not PING_INTERVAL_ALLOWED_MS < PING_MS:
    raise InvariantViolation("the server must allow the pings that clients send")
if not CHUNK_BYTES < MESSAGE_BYTES_MAX:
    raise InvariantViolation("a chunk must fit one message")

Options = Sequence[tuple[str, int | str]]

_BOTH: tuple[tuple[str, int | str], ...] = (
    ("grpc.max_send_message_length", MESSAGE_BYTES_MAX),
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    ("grpc.max_metadata_size", METADATA_BYTES_MAX),
    ("grpc.keepalive_time_ms", PING_MS),
    ("grpc.keepalive_timeout_ms", PING_TIMEOUT_MS),
    ("grpc.http2.ping_timeout_ms", PING_TIMEOUT_MS),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
)
_WIDE_AREA: tuple[tuple[str, int | str], ...] = (
    *SLOW_LINK_KEEPALIVE,
    ("grpc.min_reconnect_backoff_ms", 5_000),
    ("grpc.max_reconnect_backoff_ms", 1_000),
)
"""The options that override the defaults on links that may be slow."""


def server_options(*, streams_per_connection: int, connections_max: int, wide_area: bool = False) -> Options:
    options = (
        *_BOTH,
        ("grpc.so_reuseport", 0),
        ("grpc.max_concurrent_streams", streams_per_connection),
        ("grpc.max_allowed_incoming_connections", connections_max),
        ("grpc.server_handshake_timeout_ms", HANDSHAKE_MS),
        ("grpc.http2.min_recv_ping_interval_without_data_ms", PING_INTERVAL_ALLOWED_MS),
        ("grpc.http2.max_ping_strikes", 0),
    )
    return _add_wide_area_options(options) if wide_area else options


def channel_options(server_name: str, *, wide_area: bool = False, close_idle: bool = False) -> Options:
    """Returns a channel's gRPC options. The peer's certificate must carry `server_name`, whatever its address."""
    options = (
        *_BOTH,
        ("grpc.ssl_target_name_override", server_name),
        ("grpc.default_authority", server_name),
        ("grpc.initial_reconnect_backoff_ms", BACKOFF_FIRST_MS),
        ("grpc.min_reconnect_backoff_ms", CONNECT_MS),
        ("grpc.max_reconnect_backoff_ms", BACKOFF_MAX_MS),
        ("grpc.dns_min_time_between_resolutions_ms", RESOLVE_MS),
        ("grpc.use_local_subchannel_pool", 1),
        ("grpc.enable_http_proxy", 0),
        ("grpc.enable_retries", 0),
        ("grpc.service_config_disable_resolution", 1),
        *([("grpc.client_idle_timeout_ms", IDLE_MS)] if close_idle else []),
    )
    return _add_wide_area_options(options) if wide_area else options


def _add_wide_area_options(options: Options) -> Options:
    return tuple(dict((*options, *_WIDE_AREA)).items())
