"""Decodes protobuf messages into the Raft message classes.

Malformed input raises Corrupt, which ends the gRPC stream that carried it.
"""

from collections.abc import Callable
from typing import Any

from google.protobuf.message import DecodeError

from dwd.base.errors import Corrupt
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId, Stamp, Term
from dwd.pb.raft.v1 import raft_pb2 as pb
from dwd.raft.core import messages as m
from dwd.raft.core.types import Configuration, Entry, EntryKind, Member, MemberRole, ReadId, SnapshotMeta
from dwd.raft.snapshots.pages import Extent
from dwd.raft.transport import (
    Absence,
    Absent,
    Activity,
    Beat,
    Nap,
    NapReply,
    Pace,
    Parcel,
    SnapshotChunk,
    SnapshotHeader,
    SnapshotItem,
    SnapshotRequest,
)

_KINDS = {int(kind): kind for kind in EntryKind}


def frame(encoded: bytes) -> tuple[NodeId, NodeId, int, dict[GroupId, list[Parcel]], int]:
    """Decodes a frame, which is a batch of Raft messages from one node. Raises Corrupt.

    Returns (source node, target node, recovery epoch, messages by group, gap in ms). The gap is the pause that the
    source asks its peers to leave between the frames that they send to it.
    """
    try:
        decoded = pb.Frame.FromString(encoded)
        parcels: dict[GroupId, list[Parcel]] = {}
        for parcel in decoded.parcels:
            parcels.setdefault(GroupId(parcel.group), []).append(_decode_parcel(parcel))
    except (DecodeError, KeyError, ValueError) as error:
        raise Corrupt("raft.frame_malformed", f"a frame cannot be read: {error!r}") from error
    return NodeId(decoded.source_node), NodeId(decoded.target_node), decoded.epoch, parcels, decoded.gap_ms


def snapshot_meta(meta: pb.SnapshotMeta) -> SnapshotMeta:
    """Decodes a snapshot position. Raises ValueError for an unknown member role."""
    members = tuple(
        Member(
            node=NodeId(member.node),
            replica=ReplicaId(member.replica),
            role=MemberRole(member.role),
            priority=member.priority,
        )
        for member in meta.members
    )
    return SnapshotMeta(
        index=LogIndex(meta.index),
        term=Term(meta.term),
        stamp=Stamp(meta.stamp),
        configuration=Configuration(
            members=members,
            outgoing=tuple(ReplicaId(replica) for replica in meta.outgoing),
            leaving=tuple(ReplicaId(replica) for replica in meta.leaving),
        ),
    )


def snapshot_request(request: pb.SnapshotRequest) -> SnapshotRequest:
    return SnapshotRequest(
        group=GroupId(request.group),
        source=ReplicaId(request.source),
        target=ReplicaId(request.target),
        index_min=LogIndex(request.index_min),
        token=request.token,
        offset=request.offset,
        length=request.length,
        page_hashes=request.page_hashes,
    )


def snapshot_item(item: pb.SnapshotItem) -> SnapshotItem:
    """Decodes a header or chunk, without verifying the chunk's checksum. Raises Corrupt."""
    try:
        match item.WhichOneof("item"):
            case "header":
                header = item.header
                return SnapshotHeader(
                    token=header.token,
                    meta=snapshot_meta(header.meta),
                    bytes_total=header.bytes_total,
                    digest=header.digest,
                    term=Term(header.term),
                )
            case "chunk":
                chunk = item.chunk
                pairs = zip(chunk.extent_offsets, chunk.extent_bytes, strict=True)
                extents = tuple(Extent(offset=offset, length=length) for offset, length in pairs)
                return SnapshotChunk(offset=chunk.offset, data=chunk.data, crc32c=chunk.crc32c, extents=extents)
            case _:
                raise Corrupt("raft.snapshot_malformed", "a snapshot message is neither a header nor a chunk")
    except ValueError as error:
        raise Corrupt("raft.snapshot_malformed", f"a snapshot message cannot be read: {error}") from error


def _decode_parcel(parcel: pb.Parcel) -> Parcel:
    body = parcel.WhichOneof("body")
    if body is None:
        raise Corrupt("raft.frame_malformed", "a frame entry has no message")
    return _DECODERS[body](ReplicaId(parcel.source), ReplicaId(parcel.target), Term(parcel.term), getattr(parcel, body))


def _decode_append(source: ReplicaId, target: ReplicaId, term: Term, body: pb.Append) -> m.Append:
    index = body.previous_index
    entries: tuple[Entry, ...] = ()
    if body.entries:
        kinds = _KINDS
        entries = tuple(
            Entry(
                index=LogIndex(entry_index),
                term=Term(entry.term),
                kind=kinds[entry.kind],
                stamp=Stamp(entry.stamp),
                payload=entry.payload,
            )
            for entry_index, entry in enumerate(pb.Entries.FromString(body.entries).entries, index + 1)
        )
    return m.Append(
        source=source,
        target=target,
        term=term,
        previous_index=LogIndex(index),
        previous_term=Term(body.previous_term),
        entries=entries,
        commit=LogIndex(body.commit),
        leader=ReplicaId(body.leader),
    )


def _decode_append_reply(source: ReplicaId, target: ReplicaId, term: Term, body: pb.AppendReply) -> m.AppendReply:
    return m.AppendReply(
        source=source,
        target=target,
        term=term,
        accepted=body.accepted,
        match=LogIndex(body.match),
        hint_index=LogIndex(body.hint_index),
        hint_term=Term(body.hint_term),
    )


def _decode_heartbeat(source: ReplicaId, target: ReplicaId, term: Term, body: pb.Heartbeat) -> m.Heartbeat:
    return m.Heartbeat(
        source=source,
        target=target,
        term=term,
        commit=LogIndex(body.commit),
        round=body.round,
        held=LogIndex(body.held),
        leader=ReplicaId(body.leader),
        fan_out=body.fan_out,
        roll_call=body.roll_call,
    )


def _decode_heartbeat_reply(
    source: ReplicaId, target: ReplicaId, term: Term, body: pb.HeartbeatReply
) -> m.HeartbeatReply:
    below: m.Report = ()
    if body.below:
        below = tuple(zip(map(ReplicaId, body.below), map(LogIndex, body.below_match), strict=True))
    return m.HeartbeatReply(
        source=source,
        target=target,
        term=term,
        round=body.round,
        reluctant=body.reluctant,
        lease=body.lease,
        below=below,
    )


def _decode_vote_request(source: ReplicaId, target: ReplicaId, term: Term, body: pb.VoteRequest) -> m.VoteRequest:
    return m.VoteRequest(
        source=source,
        target=target,
        term=term,
        pre=body.pre,
        last_index=LogIndex(body.last_index),
        last_term=Term(body.last_term),
        transfer=body.transfer,
    )


def _decode_vote_reply(source: ReplicaId, target: ReplicaId, term: Term, body: pb.VoteReply) -> m.VoteReply:
    return m.VoteReply(
        source=source, target=target, term=term, pre=body.pre, granted=body.granted, doubtful=body.doubtful
    )


def _decode_read_request(source: ReplicaId, target: ReplicaId, term: Term, body: pb.ReadRequest) -> m.ReadRequest:
    return m.ReadRequest(source=source, target=target, term=term, read=ReadId(body.read), doubtful=body.doubtful)


def _decode_read_reply(source: ReplicaId, target: ReplicaId, term: Term, body: pb.ReadReply) -> m.ReadReply:
    return m.ReadReply(
        source=source,
        target=target,
        term=term,
        read=ReadId(body.read),
        index=LogIndex(body.index),
        refused=body.refused,
    )


def _decode_offer(source: ReplicaId, target: ReplicaId, term: Term, body: pb.SnapshotOffer) -> m.SnapshotOffer:
    return m.SnapshotOffer(
        source=source, target=target, term=term, snapshot=snapshot_meta(body.snapshot), leader=ReplicaId(body.leader)
    )


def _decode_timeout_now(source: ReplicaId, target: ReplicaId, term: Term, _: pb.TimeoutNow) -> m.TimeoutNow:
    return m.TimeoutNow(source=source, target=target, term=term)


def _decode_absent(source: ReplicaId, target: ReplicaId, _: Term, body: pb.Absent) -> Absent:
    return Absent(source=source, target=target, reason=Absence(body.reason))


def _decode_nap(source: ReplicaId, target: ReplicaId, term: Term, body: pb.Nap) -> Nap:
    return Nap(source=source, target=target, term=term, index=LogIndex(body.index))


def _decode_nap_reply(source: ReplicaId, target: ReplicaId, term: Term, body: pb.NapReply) -> NapReply:
    return NapReply(source=source, target=target, term=term, index=LogIndex(body.index), agreed=body.agreed)


def _decode_beat(source: ReplicaId, target: ReplicaId, _: Term, body: pb.Beat) -> Beat:
    activity, late = Activity(body.activity), tuple(map(NodeId, body.late))
    return Beat(source=source, target=target, boot=body.boot, resting=body.resting, activity=activity, late=late)


def _decode_pace(source: ReplicaId, target: ReplicaId, _: Term, body: pb.Pace) -> Pace:
    return Pace(source=source, target=target, sync_us=body.sync_us)


_DECODERS: dict[str, Callable[[ReplicaId, ReplicaId, Term, Any], Parcel]] = {
    "append": _decode_append,
    "append_reply": _decode_append_reply,
    "heartbeat": _decode_heartbeat,
    "heartbeat_reply": _decode_heartbeat_reply,
    "vote_request": _decode_vote_request,
    "vote_reply": _decode_vote_reply,
    "read_request": _decode_read_request,
    "read_reply": _decode_read_reply,
    "snapshot_offer": _decode_offer,
    "timeout_now": _decode_timeout_now,
    "absent": _decode_absent,
    "nap": _decode_nap,
    "nap_reply": _decode_nap_reply,
    "beat": _decode_beat,
    "pace": _decode_pace,
}
