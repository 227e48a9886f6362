"""Converts shard reports to and from protobuf messages, and fetches them from other nodes."""

from collections.abc import Collection, Sequence

from dwd.base.ids import GroupId, NodeId
from dwd.cluster.sharding.core.facts import Leadership, Load, Report
from dwd.cluster.sharding.core.keys import HotKey, KeyLoad, Sample
from dwd.cluster.sharding.gauges import Gauges
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import shards_pb2 as pb
from dwd.pb.admin.v1 import shards_pb2_grpc
from dwd.raft.core.configuration_codec import decode_configuration, encode_configuration

ASK_SECONDS = 3.0


class GrpcReporters:
    """Fetches shard reports from other nodes over gRPC, and from this node directly (`survey.Reporters`)."""

    def __init__(self, node: NodeId, gauges: Gauges, channels: Channels) -> None:
        self._node, self._gauges, self._channels = node, gauges, channels

    async def tell(self, node: NodeId, groups: Collection[GroupId], *, keys: bool) -> Sequence[Report]:
        """Fetches a node's reports on these shards, with the load by key if `keys` is set."""
        if node == self._node:
            return await self._gauges.tell(groups, keys=keys)
        stub = shards_pb2_grpc.ShardsStub(self._channels.to(node))
        request = pb.TellShardsRequest(groups=groups, keys=keys)
        reply = await call(stub.TellShards, request, seconds=ASK_SECONDS, mutation=False)
        return [decode_report(node, message) for message in reply.reports]


def encode_load(load: Load) -> pb.ShardLoad:
    return pb.ShardLoad(
        operations=load.operations,
        reads=load.reads,
        writes=load.writes,
        log_bytes=load.log_bytes,
        processor=load.processor,
    )


def encode_report(report: Report) -> pb.ReplicaReport:
    message = pb.ReplicaReport(group=report.group, load=encode_load(report.load))
    if leads := report.leads:
        members = encode_configuration(leads.members)
        message.leads.CopyFrom(
            pb.LeaderReport(
                term=leads.term,
                members=members,
                objects=leads.objects,
                bytes=leads.bytes,
                database_bytes=leads.database_bytes,
            )
        )
    if keys := report.keys:
        message.keys.CopyFrom(
            pb.KeysReport(
                operations=keys.operations,
                hot=[pb.KeyRate(key=rate.key, operations=rate.operations, error=rate.error) for rate in keys.hot],
                unlisted=keys.unlisted,
                sample=[pb.KeyRate(key=key, operations=weight) for key, weight in keys.sample],
                earlier=[pb.KeyRate(key=key, operations=weight) for key, weight in keys.earlier],
            )
        )
    return message


def decode_report(node: NodeId, told: pb.ReplicaReport) -> Report:
    """Decodes a replica's report. Raises Corrupt."""
    load = told.load
    return Report(
        group=GroupId(told.group),
        node=node,
        load=Load(reads=load.reads, writes=load.writes, log_bytes=load.log_bytes, processor=load.processor),
        leads=_decode_leadership(told.leads) if told.HasField("leads") else None,
        keys=_decode_keys(told.keys) if told.HasField("keys") else None,
    )


def _decode_leadership(message: pb.LeaderReport) -> Leadership:
    members = decode_configuration(message.members)
    return Leadership(
        term=message.term,
        members=members,
        objects=message.objects,
        bytes=message.bytes,
        database_bytes=message.database_bytes,
    )


def _decode_keys(message: pb.KeysReport) -> KeyLoad:
    return KeyLoad(
        operations=message.operations,
        hot=tuple(HotKey(key=rate.key, operations=rate.operations, error=rate.error) for rate in message.hot),
        unlisted=message.unlisted,
        sample=_decode_sample(message.sample),
        earlier=_decode_sample(message.earlier),
    )


def _decode_sample(rates: Sequence[pb.KeyRate]) -> Sample:
    return tuple((rate.key, rate.operations) for rate in rates)
