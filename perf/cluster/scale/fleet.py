"""A cluster as control knows it: nodes, devices and shards, entered by real commands into the real state machine."""

from collections.abc import Sequence
from contextlib import closing
from functools import cached_property
from pathlib import Path

from dwd.base.ids import CONTROL_GROUP, DeviceId, GroupId, NodeId, ReplicaId
from dwd.base.units import GIB
from dwd.meta.core.control.commands import AddDevice, AddNode, InitialiseCluster
from dwd.meta.core.control.queries import GetTopology, Topology
from dwd.meta.core.control.rows import Domain, NodeAddresses, ShardRange
from dwd.meta.core.membership import voters_wanted
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import NEWEST
from dwd.raft.core.types import Configuration, Member, MemberRole
from tests.support.fakes.meta_group import CLUSTER, Group
from tests.support.fakes.virtual_time import SeededRng

ZONES = 5
SHARDS_A_NODE = 10
NODE_BITS = 10
"""The low bits of a replica's id name its node."""


class Fleet:
    """Nodes are numbered from 1, and go round the zones."""

    def __init__(self, directory: Path, size: int) -> None:
        self.directory = directory
        self.size = size
        self.nodes = [NodeId(number) for number in range(1, size + 1)]
        self.ranges = tuple(
            ShardRange(start=f"bucket\0{at:06}".encode() if at else b"", group=GroupId(at + 1))
            for at in range(SHARDS_A_NODE * size)
        )
        with closing(opened(directory / "control", CONTROL_GROUP)) as control:
            control.send(
                InitialiseCluster(
                    cluster=CLUSTER,
                    name="scale",
                    authority_certificate=b"",
                    sealed_authority_key=b"",
                    keyring_version=1,
                    shards=self.ranges,
                )
            )
            for node in self.nodes:
                _join(control, node)
            self.topology: Topology = control.ask(GetTopology())

    @cached_property
    def control(self) -> Configuration:
        """Return the members of control. Replicas have the ids of their nodes."""
        voters = voters_wanted(self.size)
        return Configuration(
            members=tuple(
                Member(node=n, replica=ReplicaId(n), role=MemberRole.VOTER if n <= voters else MemberRole.LEARNER)
                for n in self.nodes
            )
        )

    @cached_property
    def shards(self) -> dict[GroupId, Configuration]:
        return spread(self.nodes, len(self.ranges))


def opened(directory: Path, group: GroupId) -> Group:
    """Return a new group at the newest version."""
    made = Group(directory, group)
    for version in range(made.machine.version() + 1, NEWEST + 1):
        made.send(SetVersion(version=version))
    return made


def zone_of(node: int) -> str:
    return f"z{node % ZONES}"


def spread(nodes: Sequence[NodeId], count: int) -> dict[GroupId, Configuration]:
    """Return so many groups with a voter in each zone. All nodes hold equally many, and share them with others by
    chance. The first member of each group is meant to lead, and all nodes lead equally many.
    """
    rng, voters = SeededRng(1), voters_wanted(len(nodes))
    zones = [list(nodes[first::voters]) for first in range(voters)]
    made = {}
    for at in range(count):
        place, turn = at % len(zones[0]), at // len(zones[0])
        if not place:
            for zone in zones:
                zone.sort(key=lambda _: rng.bits(32))
        chosen = [zones[(turn + step) % voters][place] for step in range(voters)]
        members = (Member(node=n, replica=ReplicaId(at << NODE_BITS | n), role=MemberRole.VOTER) for n in chosen)
        made[GroupId(at + 1)] = Configuration(members=tuple(members))
    return made


def _join(control: Group, node: NodeId) -> None:
    host = f"10.0.{node >> 8}.{node & 255}"
    control.send(
        AddNode(
            node=node,
            name=f"n{node}",
            addresses=NodeAddresses(grpc=f"{host}:7400", s3=f"{host}:9000", admin=f"{host}:7401"),
            domain=Domain(zone=zone_of(node)),
            sealing_key=bytes(32),
            sealed_keyring=bytes(128),
        )
    )
    control.send(AddDevice(device=DeviceId(node), node=node, weight=100, capacity_bytes=4_096 * GIB))
