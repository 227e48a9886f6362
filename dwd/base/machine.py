"""Types with which a node reports its setup: its HTTP listeners, and the optimizations that its machine cannot use.

Hazard: a `Listener` is sent as JSON between nodes, which may run different releases. So never remove or rename a field,
and give each new field a default.
"""

from enum import StrEnum

from dwd.base.frozen import frozen


class Fallback(StrEnum):
    """Names an optimization that a machine cannot use.

    Reports carry these names as plain strings, because a node with a later release may report new names.
    """

    CACHED_READS = "RWF_NOWAIT"
    FALLOCATE = "fallocate"
    REFLINKS = "reflink"
    DROP_CACHE = "posix_fadvise"
    GATHERED_WRITES = "pwritev"
    TLS = "aiofastnet"
    SHARED_OPENSSL = "shared OpenSSL"
    ERASURE_CODING = "ISA-L"
    CRC32C = "native CRC32C"
    CRC64 = "native CRC64"
    PROTOBUF = "native protobuf"
    MALLOC_TRIM = "malloc_trim"
    TCP_INFO = "TCP_INFO"
    LANDLOCK = "Landlock"


@frozen
class Listener:
    """An HTTP listener. `name` is its key in `[listen]`."""

    name: str
    address: str
    loopback: bool
    encrypted: bool
    """Whether the listener has a certificate, or is declared to be behind a TLS proxy."""
    certificate: str = ""
    """The path of its certificate."""
    begins_unix_ms: int = 0
    ends_unix_ms: int = 0
