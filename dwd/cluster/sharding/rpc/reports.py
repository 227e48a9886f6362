"""Reports about shards as messages, and the calls that fetch them from other nodes."""

from __future__ import annotations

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
    """Implements `dwd.cluster.sharding.survey.Reporters`. This node's own gauges need no wire."""

    def __init__(self, node: NodeId, gauges: Gauges, channels: Channels) -> None:
        self._node, self._gauges, self._channels = node, gauges, channels

    async def tell(self, node: NodeId, groups: Collection[GroupId], *, keys: bool) -> Sequence[Report]:
        if node == self._node:
            return await self._gauges.tell(groups, keys=keys)
        stub = shards_pb2_grpc.ShardsStub(self._channels.to(node))
        request = pb.TellShardsRequest(groups=groups, keys=keys)
        reply = await call(stub.TellShards, request, seconds=ASK_SECONDS, mutation=False)
        return [decode_report(node, told) for told in reply.reports]


def encode_load(load: Load) -> pb.ShardLoad:
    return pb.ShardLoad(
        operations=load.operations,
        reads=load.reads,
        writes=load.writes,
        log_bytes=load.log_bytes,
        processor=load.processor,
    )


def encode_report(report: Report) -> pb.ReplicaReport:
    made = pb.ReplicaReport(group=report.group, load=encode_load(report.load))
    if leads := report.leads:
        members = encode_configuration(leads.members)
        made.leads.CopyFrom(pb.LeaderReport(term=leads.term, members=members, objects=leads.objects, bytes=leads.bytes))
    if keys := report.keys:
        made.keys.CopyFrom(
            pb.KeysReport(
                operations=keys.operations,
                hot=[pb.KeyRate(key=one.key, operations=one.operations, error=one.error) for one in keys.hot],
                unlisted=keys.unlisted,
                sample=[pb.KeyRate(key=key, operations=weight) for key, weight in keys.sample],
                earlier=[pb.KeyRate(key=key, operations=weight) for key, weight in keys.earlier],
            )
        )
    return made


def decode_report(node: NodeId, told: pb.ReplicaReport) -> Report:
    """Raises Corrupt."""
    load = told.load
    return Report(
        group=GroupId(told.group),
        node=node,
        load=Load(reads=load.reads, writes=load.writes, log_bytes=load.log_bytes, processor=load.processor),
        leads=_leadership(told.leads) if told.HasField("leads") else None,
        keys=_keys(told.keys) if told.HasField("keys") else None,
    )


def _leadership(told: pb.LeaderReport) -> Leadership:
    members = decode_configuration(told.members)
    return Leadership(term=told.term, members=members, objects=told.objects, bytes=told.bytes)


def _keys(told: pb.KeysReport) -> KeyLoad:
    return KeyLoad(
        operations=told.operations,
        hot=tuple(HotKey(key=one.key, operations=one.operations, error=one.error) for one in told.hot),
        unlisted=told.unlisted,
        sample=_sample(told.sample),
        earlier=_sample(told.earlier),
    )


def _sample(told: Sequence[pb.KeyRate]) -> Sample:
    return tuple((one.key, one.operations) for one in told)
