"""What the topology tree, a goal's verdict and a zone's pre-flight cost as the cluster grows.

    python -m perf.cluster.bench_topology

Times are seconds of processor, for the computation alone. Every node has four devices, and there are ten groups a node.
"""

import argparse
import time
from collections.abc import Callable
from functools import partial

from dwd.api.admin.rpc.topology import tree_reply
from dwd.base.ids import DeviceId, GroupId, LayoutEpoch, NodeId, ReplicaId, ShardEpoch, Stamp
from dwd.base.policy import Goal, Policy
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.topology import DeviceHealth, DeviceView, layout_devices
from dwd.cluster.decommission.core.facts import GroupFacts, Space
from dwd.cluster.failover.core.preflight import run_preflight_checks
from dwd.cluster.survival.core.goals import BucketGoal, GoalChecker
from dwd.cluster.survival.core.snapshot import BlockCounts, SurvivalSnapshot
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceRow, DeviceState, Domain, Liveness, NodeAddresses, NodeRow
from dwd.meta.core.control.shard_map import ShardMap
from dwd.raft.core.types import Configuration, Member, MemberRole

SIZES = (10, 100, 1_000)
ZONES, NODES_PER_RACK, DEVICES_PER_NODE, GROUPS_PER_NODE = 5, 20, 4, 10
NEVER = Stamp(0)


def node_row(number: int) -> NodeRow:
    return NodeRow(
        node=NodeId(number + 1),
        name=f"n{number + 1}",
        addresses=NodeAddresses(grpc="", s3="", admin=""),
        domain=Domain(zone=f"z{number % ZONES}", rack=f"r{number // (ZONES * NODES_PER_RACK)}"),
        sealing_key=b"",
        sealed_keyring=b"",
        liveness=Liveness.UP,
        liveness_since=NEVER,
        joined=NEVER,
    )


def group(number: int, nodes: int) -> GroupFacts:
    voters = [NodeId((number + place) % nodes + 1) for place in range(ZONES)]
    members = tuple(Member(node=node, replica=ReplicaId(node), role=MemberRole.VOTER) for node in sorted(voters))
    configuration = Configuration(members=members)
    return GroupFacts(group=GroupId(number), leader=voters[0], configuration=configuration, working=frozenset(voters))


def picture_of(nodes: int) -> SurvivalSnapshot:
    rows = tuple(map(node_row, range(nodes)))
    views = [
        DeviceView(
            device=DeviceId(row.node * DEVICES_PER_NODE + place),
            node=row.node,
            zone=row.domain.zone,
            rack=row.domain.rack,
            weight=100,
            health=DeviceHealth.UP,
        )
        for row in rows
        for place in range(DEVICES_PER_NODE)
    ]
    active = partial(DeviceRow, weight=100, capacity_bytes=0, state=DeviceState.ACTIVE, state_since=NEVER)
    devices = tuple(active(device=view.device, node=view.node, reason="", rack="") for view in views)
    shards = ShardMap(epoch=ShardEpoch(1), ranges=())
    layout = plan_layout(layout_devices(views), epoch=LayoutEpoch(1), width=6)
    return SurvivalSnapshot(
        topology=Topology(cluster=None, nodes=rows, devices=devices, layouts=(), shard_map=shards, settings=()),
        devices=tuple(views),
        layout=layout,
        in_use=(layout,),
        groups=tuple(group(number, nodes) for number in range(GROUPS_PER_NODE * nodes)),
        spaces={view.device: Space(free=1, total=2) for view in views},
        stock=BlockCounts(blocks={parse_scheme("rs-4-2"): 1, parse_scheme("replica-3"): 1}),
        now_ms=0,
    )


def seconds(work: Callable[[], object]) -> float:
    began = time.process_time()
    work()
    return time.process_time() - began


def measure(nodes: int) -> str:
    picture, policy = picture_of(nodes), Policy(profile="rs-4-2", goal=Goal.ZONE)
    aim = BucketGoal(
        bucket="b", policy=policy, shards=tuple(one.group for one in picture.groups[1:]), stock=picture.stock
    )
    zone = {row.node for row in picture.topology.nodes if row.domain.zone == "z0"}
    tree = seconds(lambda: tree_reply(picture, "device").SerializeToString())
    verdict = seconds(lambda: GoalChecker(picture).check_goal(aim))
    proof = seconds(lambda: run_preflight_checks(picture, zone, {policy: "b"}))
    return f"{nodes:>6,} {picture.in_use[0].partitions:>11,} {tree:>7.3f} {verdict:>7.3f} {proof:>11.3f}"


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    print(f"{'nodes':>6} {'partitions':>11} {'tree':>7} {'goal':>7} {'pre-flight':>11}")
    for nodes in SIZES:
        print(measure(nodes), flush=True)


if __name__ == "__main__":
    main()
