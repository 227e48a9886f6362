"""Asks the peers of a starting node whether the cluster was recovered without it, or has another voter by now.

A replica that needs other votes learns this from its first message, before it can serve. A group's only voter needs no
vote, so it would serve outdated metadata and acknowledge writes until a peer's message arrives.
"""

from collections.abc import Collection, Iterable
from contextlib import suppress

from dwd.base.errors import DwError, SafetyRefused
from dwd.base.ids import NodeId, ReplicaId
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import consensus_pb2, consensus_pb2_grpc
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.types import Configuration, EntryKind
from dwd.raft.ports import RecoveredLog
from dwd.raft.quorum_loss.epochs import Epochs
from dwd.raft.quorum_loss.plan import NodeReport, RecoveryOrder, decode_order, decode_report
from dwd.runtime.concurrency import for_each_concurrent

ASK_SECONDS = 2.0
ASKED_AT_ONCE = 16


async def require_current_epoch(
    channels: Channels, peers: Collection[NodeId], epochs: Epochs, logs: Iterable[RecoveredLog]
) -> None:
    """Raises SafetyRefused if this node is a sole voter, and a peer reports otherwise.

    A peer that reports a recovery without this node also fences it.
    """
    if voting := list(filter(is_sole_voter, logs)):
        reports = await fetch_reports(channels, peers)
        for peer, report in reports.items():
            if report.epoch > epochs.current:
                await epochs.check_peer_epoch(peer, report.epoch)
        epochs.require_unfenced()
        mirrored = {log.replica for log in voting if _has_mirror(log)}
        require_votes_kept(mirrored, (report for report in reports.values() if report.epoch == epochs.current))


def require_votes_kept(voting: Collection[ReplicaId], reports: Iterable[NodeReport]) -> None:
    """Raises SafetyRefused if a peer lists one of the local sole voters in `voting` as a learner.

    A handover never leaves that state (`dwd.raft.core.vote_handover`), so one of the two logs is an old copy.
    """
    for replica in (replica for report in reports for replica in report.replicas if not replica.outgoing):
        if any(member.replica in voting and not member.votes for member in replica.members):
            raise SafetyRefused(
                "node.metadata_lost",
                f"both this node and the other count as the only voter of group {replica.group}, so the data_dir of "
                "one of them is an old copy",
                hint="on the node that was restored or rolled back, stop dwd, move everything but `devices` out of "
                "data_dir, and start it after the other; it then fetches the metadata from there",
            )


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


def is_sole_voter(log: RecoveredLog) -> bool:
    """Returns whether this replica is, or is becoming, its group's only voter."""
    return [voter.replica for voter in _find_configuration(log).voters()] == [log.replica]


def _has_mirror(log: RecoveredLog) -> bool:
    """A replica that was just restored has none, and compares itself with its peers in another way."""
    configuration = _find_configuration(log)
    return len(configuration.members) > 1 and not configuration.is_joint


def _find_configuration(log: RecoveredLog) -> Configuration:
    change = next((entry for entry in reversed(log.entries) if entry.kind is EntryKind.CONFIGURATION), None)
    return log.compacted.configuration if change is None else decode_configuration(change.payload)
