"""Connects this node to external S3 servers (remotes), which are used for transfers and as storage tiers."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from dwd.meta.client import MetaClient
from dwd.node.context import ProcessContext
from dwd.objects.at_rest import ObjectKeys
from dwd.objects.tiering.remote_tiers import RemoteTiers
from dwd.objects.transfer.remotes import Remotes


@asynccontextmanager
async def open_remotes(process: ProcessContext, meta: MetaClient) -> AsyncIterator[Remotes]:
    """Yields the clients of the external S3 servers, and closes their connections on exit."""
    remotes = Remotes(meta=meta, ring=process.keyring, clock=process.clock, rng=process.rng)
    try:
        yield remotes
    finally:
        await remotes.close()


def build_remote_tiers(process: ProcessContext, meta: MetaClient, remotes: Remotes) -> RemoteTiers:
    """Returns the remote tiers, which store the blocks of some storage classes."""
    return RemoteTiers(
        remotes=remotes,
        meta=meta,
        keys=ObjectKeys(process.keyring, meta.view),
        cluster=process.identity.cluster_id,
        clock=process.clock,
    )
