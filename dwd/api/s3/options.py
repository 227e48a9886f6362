"""The S3 server's options and their defaults."""

import ssl
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.units import KIB, MIB
from dwd.base.validation.rates import Rate
from dwd.net.http.limiter import ConnectionLimits
from dwd.net.http.proxies import TrustedProxies


@frozen
class GatewayOptions:
    """The settings of one S3 server. Times are in seconds and sizes in bytes."""

    host: str = "127.0.0.1"
    port: int = 7480
    """0 selects a free port."""
    region: str = "us-east-1"
    any_region: bool = False
    """Whether signatures and CreateBucket requests may name a region other than `region`."""
    public_metrics: bool = False
    """Whether MinIO's metrics paths need no token."""
    start_wait_seconds: float = 0.0
    """How long a request waits for the store's set-up. Health probes do not wait."""
    domains: tuple[str, ...] = ()
    """Lowercase domains for virtual-hosted-style requests. If empty, only path-style requests are served."""
    website_domain: str = ""
    """The domain for static websites. A bucket's website is served at BUCKET.DOMAIN."""
    proxies: TrustedProxies | None = None
    tls: ssl.SSLContext | None = None
    plain_too: bool = False
    """With `tls`, plain HTTP is also accepted on the same port."""
    gate: ConnectionLimits = field(default_factory=ConnectionLimits)
    """Limits on connections and on their incomplete request headers."""
    requests_max: int = 512
    """The limit on concurrent small requests, and separately on large ones. Further requests queue."""
    place_seconds: float = 5.0
    """How long a request may queue for admission."""
    rate: Rate | None = None
    """The request rate limit for each user, and for each address that sends unsigned requests."""
    operation_seconds: float = 30.0
    """The timeout for an operation's metadata work, and for each step of a transfer."""
    transfer_bytes_per_second_min: int = 128 * KIB
    """The transfer rate that deadlines assume.

    A transfer may take `operation_seconds` plus the time that its body takes at this rate.
    """
    filling_bytes_max: int = 128 * MIB
    """The memory budget for upload buffers, each of which holds at most one storage block.

    While the budget is used up, an upload waits for a buffer before it reads more of its body.
    """
    step_seconds: float = 0.25
    """The time in which a client must send 256 KiB to count as fast. A slower client gets no upload buffer."""
    idle_seconds: float = 60.0
    """A request is aborted if its client sends or reads no body data for this long."""
    keep_alive_seconds: float = 75.0
    linger_seconds: float = 3.0
    """How long the body of a refused request is read and discarded, so that the client can receive the error."""
    header_line_bytes_max: int = 16 * KIB
    header_lines_max: int = 256
    header_bytes_max: int = 64 * KIB
    """The size limit for all header lines together, since each is scanned several times."""
    customer_keys_over_http: bool = False
    """Whether SSE-C keys are accepted over plain HTTP, where eavesdroppers can read them."""
    signature_v2: bool = True
    """Whether presigned URLs and upload forms may use the legacy AWS Signature Version 2."""
    signature_v2_header: bool = False
    """Whether MinIO-compatible buckets also accept version 2 in the Authorization header."""
    uploads_without_hash: bool = False
    """Whether MinIO-compatible buckets accept data in an upload that has no hash header and is signed as empty."""
    bucket_log_seconds: float = 60.0
    """How long a bucket's access log lines are buffered before they are written as one log object."""
    backlog: int = 4_096
    access_log: bool = False
    """Whether to log every request, at about 0.1 ms of CPU each. 5xx responses are logged even when this is off."""

    def transfer_seconds(self, size: int) -> float:
        """Returns the timeout of an operation that transfers `size` bytes. Waiting for the client does not count."""
        return self.operation_seconds + size / self.transfer_bytes_per_second_min
