"""Asks the peers of a starting node whether the cluster was recovered without it.

A replica that needs other votes learns this from its first message, before it can serve. A group's only voter needs no
vote, so it would serve outdated metadata and acknowledge writes until a peer's message arrives.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress

from dwd.base.errors import DwError
from dwd.base.ids import NodeId
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import consensus_pb2, consensus_pb2_grpc
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.types import EntryKind
from dwd.raft.ports import RecoveredLog
from dwd.raft.quorum_loss.epochs import Epochs
from dwd.raft.quorum_loss.plan import NodeReport, RecoveryOrder, decode_order, decode_report
from dwd.runtime.concurrency import for_each_concurrent

ASK_SECONDS = 2.0
ASKED_AT_ONCE = 16


async def require_current_epoch(
    channels: Channels, peers: Collection[NodeId], epochs: Epochs, logs: Iterable[RecoveredLog]
) -> None:
    """Fences this node and raises SafetyRefused if it is a sole voter, and a peer reports a recovery without it."""
    if any(map(_is_sole_voter, logs)):
        for peer, report in (await fetch_reports(channels, peers)).items():
            if report.epoch > epochs.current:
                await epochs.check_peer_epoch(peer, report.epoch)
        epochs.require_unfenced()


async def fetch_reports(channels: Channels, peers: Collection[NodeId]) -> dict[NodeId, NodeReport]:
    """Asks each peer once for its recovery epoch and its replicas. Omits the peers that do not answer."""
    reports: dict[NodeId, NodeReport] = {}

    async def ask_peer(peer: NodeId) -> None:
        with suppress(DwError):
            reports[peer] = decode_report((await _inspect_peer(channels, peer)).report)

    await for_each_concurrent(list(peers), ask_peer, at_once=ASKED_AT_ONCE)
    return reports


async def fetch_order(channels: Channels, peers: Iterable[NodeId], epoch: int) -> RecoveryOrder | None:
    """Returns the recovery instructions that started `epoch`, or None if no peer that answers has them."""
    for peer in peers:
        with suppress(DwError):
            for order in map(decode_order, (await _inspect_peer(channels, peer)).orders):
                if order.epoch == epoch:
                    return order
    return None


async def _inspect_peer(channels: Channels, peer: NodeId) -> consensus_pb2.InspectReply:
    async with channels.once(channels.address(peer), peer) as channel:
        inspect = consensus_pb2_grpc.ConsensusStub(channel).Inspect
        return await call(inspect, consensus_pb2.InspectRequest(), seconds=ASK_SECONDS, mutation=False)


def _is_sole_voter(log: RecoveredLog) -> bool:
    change = next((entry for entry in reversed(log.entries) if entry.kind is EntryKind.CONFIGURATION), None)
    configuration = log.compacted.configuration if change is None else decode_configuration(change.payload)
    return [voter.replica for voter in configuration.voters()] == [log.replica]
