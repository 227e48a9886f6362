"""The REST server's options and their defaults."""

import ssl
from collections.abc import Mapping
from dataclasses import field, replace

from dwd.base.frozen import frozen
from dwd.base.units import KIB, MIB
from dwd.base.validation.rates import Rate
from dwd.net.http.limiter import ConnectionLimits
from dwd.net.http.proxies import Sender, TrustedProxies, doubt_if_relayed


@frozen
class RestOptions:
    """Options of the REST listener. Times are in seconds, and sizes in bytes."""

    host: str = "127.0.0.1"
    port: int = 7490
    """The port to listen on. 0 selects a free port."""
    tls: ssl.SSLContext | None = None
    tls_proxy: bool = False
    """Whether a proxy terminates TLS. If so, tokens are accepted over plain HTTP from any address."""
    published_on_loopback: bool = False
    """Whether a container engine forwards this port from its host's loopback address."""
    proxies: TrustedProxies | None = None
    """The proxies that are trusted to report the client's address in X-Forwarded-For, for access policies."""
    tcp_proxies: TrustedProxies | None = None
    """Load balancers that must name the client in a PROXY header."""
    health_checkers: TrustedProxies | None = None
    """Load balancers whose connections may begin with a PROXY header."""
    public_bucket_metrics: bool = False
    """Whether /metrics also shows per-bucket metrics to other machines."""
    gate: ConnectionLimits = field(
        default_factory=lambda: ConnectionLimits(
            connections=128, per_address=64, head_seconds=10.0, head_bytes_max=32 * KIB, head_bytes_total=1 * MIB
        )
    )
    requests_max: int = 128
    """The most concurrent requests. Small and large requests are counted separately, and further requests queue."""
    place_seconds: float = 5.0
    rate: Rate = field(default_factory=lambda: Rate(per_second=500.0, burst=1_000))
    """The rate limit per caller."""
    operation_seconds: float = 30.0
    """The timeout of an operation, excluding its transfer time."""
    transfer_bytes_per_second_min: int = 128 * KIB
    filling_bytes_max: int = 64 * MIB
    """The total size of the buffers that receive request bodies."""
    step_seconds: float = 0.25
    """How long a client may take to send 256 KiB of a body. A slower client continues without a receive buffer."""
    idle_seconds: float = 60.0
    """How long a client may stall while sending or receiving a body before the request is aborted."""

    def transfer_seconds(self, size: int) -> float:
        """Returns the timeout of an operation that transfers `size` bytes. Waiting for the client does not count."""
        return self.operation_seconds + size / self.transfer_bytes_per_second_min

    def find_client(self, peer: Sender, headers: Mapping[str, str]) -> Sender:
        """Returns the client as access policies see it, using the forwarding headers of trusted proxies.

        The headers are ignored on a TLS connection unless `tls_proxy` is set. The proxy may be forwarding the encrypted
        stream unchanged, and then the client could have forged the headers.
        """
        if self.tls_proxy:
            peer = replace(peer, proxy_tls=True)
        elif peer.tls_version:
            return doubt_if_relayed(peer, headers)
        if self.proxies and not self.tcp_proxies:
            return self.proxies.resolve_client(peer, headers)
        return doubt_if_relayed(peer, headers)
