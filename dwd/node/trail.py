"""The audit trail on one node: its recorder, its reader, and the workers behind them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from functools import partial

from dwd.audit import metrics
from dwd.audit.founding import Founder
from dwd.audit.keys import Keys
from dwd.audit.parts import TrailParts
from dwd.audit.quota import Quota
from dwd.audit.recorder import Recorder
from dwd.audit.replicas import Replicas
from dwd.audit.spool import Spool
from dwd.base.ids import AUDIT_GROUP, NodeId
from dwd.meta.audit import Audit
from dwd.meta.client import MetaClient
from dwd.meta.local import LocalGroups
from dwd.meta.peers import Peers
from dwd.meta.rpc.audits import GrpcAudits
from dwd.meta.store.databases import Databases
from dwd.node.essentials import Essentials
from dwd.node.network import Network
from dwd.raft.core.types import NO_REPLICA
from dwd.raft.host.host import Host

SUSPECT_SECONDS = 2.0


@asynccontextmanager
async def open_trail(
    essentials: Essentials,
    network: Network,
    host: Host,
    meta: MetaClient,
    local: LocalGroups,
    peers: Peers,
    audit: Audit,
) -> AsyncIterator[TrailParts]:
    """Whatever notes acts has to stop first, so that its last acts are sent or spooled."""
    node, clock, audits = essentials.identity.node_id, essentials.clock, GrpcAudits(network.channels)

    async def suspect(holder: NodeId, why: str) -> None:
        if holder == node:
            audit.suspect(AUDIT_GROUP, NO_REPLICA, why)
        else:
            await audits.suspect(holder, AUDIT_GROUP, NO_REPLICA, why, seconds=SUSPECT_SECONDS)

    recorder = Recorder(node=node, meta=meta, spool=Spool(essentials.files, essentials.paths.audit), clock=clock)
    founder = Founder(node=node, meta=meta, host=host, ring=essentials.keyring, clock=clock)
    replicas = Replicas(node=node, meta=meta, local=local, peers=peers, suspect=suspect, clock=clock)
    keys = Keys(meta=meta, ring=essentials.keyring, clock=clock)
    parts = TrailParts.of(recorder, founder, keys, replicas, meta, clock)
    audit.on_wrong.append(parts.found_wrong)
    with ExitStack() as stack:
        stack.callback(meta.view.watch(recorder.wake))
        stack.enter_context(metrics.exported(recorder.standing))
        async with recorder.running(essentials.on_fatal):
            yield parts


@contextmanager
def trail_quota(essentials: Essentials, meta: MetaClient, databases: Databases) -> Iterator[Quota]:
    """Yields the worker, and feeds its gauge meanwhile."""
    disk = partial(essentials.files.free_bytes, essentials.paths.data)
    quota = Quota(node=essentials.identity.node_id, meta=meta, databases=databases, disk=disk, clock=essentials.clock)
    unwatch = metrics.FULL.watch(lambda: [(int(quota.limit()), {})])
    try:
        yield quota
    finally:
        unwatch()
