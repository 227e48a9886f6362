"""Finds the address at which a node reaches its own S3 listener."""

import asyncio

from dwd.base.errors import Unavailable
from dwd.features.context import FeatureContext
from dwd.meta.core.control.rows import NodeAddresses
from dwd.runtime.config.sections import Listen
from dwd.runtime.config.values import Address

LISTEN_SECONDS, POLL_SECONDS = 15.0, 0.05


async def wait_for_s3_address(context: FeatureContext) -> str:
    """Waits for this node's S3 listener, which opens after the admin API. Raises Unavailable."""
    deadline = context.clock.monotonic() + LISTEN_SECONDS
    while NodeAddresses not in context.components:
        if context.clock.monotonic() >= deadline:
            raise Unavailable("compliance.no_door", "this node is not serving S3 yet", hint="retry in a few seconds")
        await asyncio.sleep(POLL_SECONDS)
    listen, port = context.get(Listen).s3, int(context.get(NodeAddresses).s3.rpartition(":")[2])
    loopback = "::1" if ":" in listen.host else "127.0.0.1"
    return str(Address(host=loopback if listen.is_wildcard else listen.host, port=port))
