"""What an S3 server may be told, with the defaults of a node."""

from __future__ import annotations

import ssl
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.units import KIB, MIB
from dwd.base.validation.rates import Rate
from dwd.net.http.limiter import ConnectionLimits
from dwd.net.http.proxies import TrustedProxies


@frozen
class GatewayOptions:
    """Times are seconds, sizes bytes."""

    host: str = "127.0.0.1"
    port: int = 7480
    """0 takes a free one."""
    region: str = "us-east-1"
    any_region: bool = False
    """Whether signatures may name another region."""
    domains: tuple[str, ...] = ()
    """Lower-case domains under which bucket names are host names; none means path-style only."""
    website_domain: str = ""
    """The domain under which bucket names are the host names of websites."""
    proxies: TrustedProxies | None = None
    tls: ssl.SSLContext | None = None
    plain_too: bool = False
    """With `tls`, plain HTTP is taken on the same port."""
    gate: ConnectionLimits = field(default_factory=ConnectionLimits)
    """Connections, and what their unfinished heads may take."""
    requests_max: int = 512
    """Small requests that the node works on at a time, and as many large ones. Others wait for a place."""
    place_seconds: float = 5.0
    """How long a request waits for a place."""
    rate: Rate | None = None
    """Limits each user, and each address that sends unsigned requests."""
    operation_seconds: float = 30.0
    """For the metadata part of an operation, and for any single step of a transfer."""
    transfer_bytes_per_second_min: int = 128 * KIB
    """The cluster gets `operation_seconds` for a body, and as long as it takes at this rate."""
    filling_bytes_max: int = 128 * MIB
    """Buffers being filled from clients, of a block or what is left of a body; a request waits for one before it reads
    on.
    """
    step_seconds: float = 0.25
    """A client that takes longer for 256 KiB goes on without such a buffer."""
    idle_seconds: float = 60.0
    """Silence of a client in the middle of a body, in or out, after which the request is given up."""
    keep_alive_seconds: float = 75.0
    linger_seconds: float = 3.0
    """How long bytes of a refused body are read and dropped, so that the client sees the answer."""
    header_line_bytes_max: int = 16 * KIB
    header_lines_max: int = 256
    header_bytes_max: int = 64 * KIB
    """All header lines together; each of them is looked at several times."""
    customer_keys_over_http: bool = False
    """Whether clients may send keys of theirs (SSE-C) where anybody on the way can read them."""
    signature_v2: bool = True
    """Whether presigned URLs and upload forms may be signed with the old version 2."""
    bucket_log_seconds: float = 60.0
    """How long lines of a bucket's access log are gathered for one object."""
    backlog: int = 4_096
    access_log: bool = False
    """A line for every request, at about 0.1 ms of CPU each; answers of 500 and above are always logged."""

    def transfer_seconds(self, size: int) -> float:
        """Returns how long the cluster may work on so many bytes. Waits for the client do not count."""
        return self.operation_seconds + size / self.transfer_bytes_per_second_min
