"""What the REST server may be told, with the defaults of a node."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from dataclasses import field, replace

from dwd.base.frozen import frozen
from dwd.base.units import KIB, MIB
from dwd.base.validation.rates import Rate
from dwd.net.http.limiter import ConnectionLimits
from dwd.net.http.proxies import Sender, TrustedProxies


@frozen
class RestOptions:
    """Times are seconds, sizes bytes."""

    host: str = "127.0.0.1"
    port: int = 7490
    """0 takes a free one."""
    tls: ssl.SSLContext | None = None
    tls_proxy: bool = False
    """Something in front of this listener does TLS: tokens are taken from anywhere without it."""
    proxies: TrustedProxies | None = None
    """Policies see the client that these name in X-Forwarded-For."""
    tcp_proxies: TrustedProxies | None = None
    """Load balancers that must name the client in a PROXY header."""
    health_checkers: TrustedProxies | None = None
    """Load balancers whose connections may begin with a PROXY header."""
    public_bucket_metrics: bool = False
    """/metrics names buckets to other machines too."""
    gate: ConnectionLimits = field(
        default_factory=lambda: ConnectionLimits(
            connections=128, per_address=64, head_seconds=10.0, head_bytes_max=32 * KIB, head_bytes_total=1 * MIB
        )
    )
    requests_max: int = 128
    """Small requests that the node works on at a time, and as many large ones. Others wait for a place."""
    place_seconds: float = 5.0
    rate: Rate = field(default_factory=lambda: Rate(per_second=500.0, burst=1_000))
    """Of one caller."""
    operation_seconds: float = 30.0
    """For an operation without the bytes that it moves."""
    transfer_bytes_per_second_min: int = 128 * KIB
    filling_bytes_max: int = 64 * MIB
    """Buffers being filled from clients."""
    step_seconds: float = 0.25
    """A client that takes longer for 256 KiB goes on without such a buffer."""
    idle_seconds: float = 60.0
    """Silence of a client in the middle of a body, in or out, after which the request is given up."""

    def transfer_seconds(self, size: int) -> float:
        """Returns how long the cluster may work on so many bytes. Waits for the client do not count."""
        return self.operation_seconds + size / self.transfer_bytes_per_second_min

    def find_client(self, peer: Sender, headers: Mapping[str, str]) -> Sender:
        """Returns the client as policies see it. A proxy that may only pass TLS through cannot vouch for headers."""
        if self.tls_proxy:
            peer = replace(peer, proxy_tls=True)
        elif peer.tls_version:
            return peer
        return self.proxies.client_of(peer, headers) if self.proxies and not self.tcp_proxies else peer
