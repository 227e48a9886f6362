"""The audit log on one node: its recorder, its reader, and the workers behind them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager

from dwd.base.ids import AUDIT_GROUP, NodeId
from dwd.features.audit.recording import metrics
from dwd.features.audit.recording.bootstrap import Bootstrapper
from dwd.features.audit.recording.context import AuditContext
from dwd.features.audit.recording.keys import Keys
from dwd.features.audit.recording.recorder import Recorder
from dwd.features.audit.recording.replicas import Replicas
from dwd.features.audit.recording.spool import Spool
from dwd.meta.client import MetaClient
from dwd.meta.local import LocalGroups
from dwd.meta.peers import Peers
from dwd.meta.rpc.state_check import GrpcStateCheck
from dwd.meta.state_check import StateChecker
from dwd.node.context import NodeContext
from dwd.node.network import Network
from dwd.raft.core.types import NO_REPLICA
from dwd.raft.host.host import Host

SUSPECT_SECONDS = 2.0


@asynccontextmanager
async def open_trail(
    node_context: NodeContext,
    network: Network,
    host: Host,
    meta: MetaClient,
    local: LocalGroups,
    peers: Peers,
    checker: StateChecker,
) -> AsyncIterator[AuditContext]:
    """Whatever notes events has to stop first, so that its last events are sent or spooled."""
    node, clock, remote = node_context.identity.node_id, node_context.clock, GrpcStateCheck(network.channels)

    async def suspect(holder: NodeId, why: str) -> None:
        if holder == node:
            checker.suspect(AUDIT_GROUP, NO_REPLICA, why)
        else:
            await remote.suspect(holder, AUDIT_GROUP, NO_REPLICA, why, seconds=SUSPECT_SECONDS)

    recorder = Recorder(node=node, meta=meta, spool=Spool(node_context.files, node_context.paths.audit), clock=clock)
    founder = Bootstrapper(node=node, meta=meta, host=host, ring=node_context.keyring, clock=clock)
    replicas = Replicas(node=node, meta=meta, local=local, peers=peers, suspect=suspect, clock=clock)
    keys = Keys(meta=meta, ring=node_context.keyring, clock=clock)
    audit = AuditContext.of(recorder, founder, keys, replicas, meta, clock)
    checker.on_wrong.append(audit.found_wrong)
    with ExitStack() as stack:
        stack.callback(meta.view.watch(recorder.wake))
        stack.enter_context(metrics.exported(recorder.status))
        async with recorder.running(node_context.on_fatal):
            yield audit
