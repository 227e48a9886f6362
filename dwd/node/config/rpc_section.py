"""The section `[rpc]` of dwd.toml."""

from __future__ import annotations

from pydantic import Field

from dwd.net.rpc.bulk.tickets import BulkMode
from dwd.runtime.config.sections import Section


class Rpc(Section):
    """How fragments travel between nodes. Everything else always goes over gRPC with mutual TLS."""

    bulk: BulkMode = Field(
        default=BulkMode.OFF,
        description="off: over gRPC with mutual TLS. clear: on sockets of their own without TLS, between nodes that "
        "both say so. That is cheaper, but whoever can tap the network can read, change and delete stored data.",
    )
    bulk_port: int = Field(
        default=0,
        ge=0,
        le=65_535,
        description="The port of those sockets, on the host of listen.grpc. 0 takes a free one; behind a firewall "
        "name one, usually 7403. Nodes that cannot reach it use gRPC.",
    )
