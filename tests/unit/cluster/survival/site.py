"""A cluster in memory with zones and racks: real control, real layouts, and groups whose leaders can be handed over."""

import asyncio
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import replace
from functools import wraps
from typing import Any
from weakref import WeakKeyDictionary

from dwd.base.admission import Admission
from dwd.base.errors import DeadlineExceeded, NotLeader
from dwd.base.ids import CONTROL_GROUP, DeviceId, GroupId, LayoutEpoch, NodeId, ReplicaId
from dwd.base.policy import Policy
from dwd.blocks.healing.drain_progress import Remaining
from dwd.blocks.placement.core.layout import Layout, encode_layout
from dwd.blocks.placement.core.movement import Load
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.topology import layout_devices
from dwd.cluster.decommission.core.facts import GroupFacts, Space
from dwd.cluster.decommission.core.node_reports import NodeFacts, NodeReports
from dwd.cluster.decommission.gather import Survey
from dwd.cluster.decommission.remove import RemoveKind
from dwd.cluster.failover.context import LocalContext
from dwd.cluster.failover.domain import DomainFailover
from dwd.cluster.failover.history import History
from dwd.cluster.failover.leader import LeaderFailover
from dwd.cluster.failover.leader_handover import LeaderHandover
from dwd.cluster.failover.listener_state import ListenerState
from dwd.cluster.survival.assessor import Assessor
from dwd.cluster.survival.core.snapshot import BlockCounts, SurvivalSnapshot
from dwd.meta.core.control.commands import AddDevice, ApplyLayout, UpdateNode
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Domain, Liveness, NodeAddresses
from dwd.meta.core.membership import compute_target_members
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.meta.jobs.kinds import JobKind
from dwd.meta.jobs.store import JobStore
from dwd.node.blocks.control_topology import ControlTopology
from dwd.raft.core.types import Configuration, Member, MemberRole
from tests.support.fakes.job_cluster import JobCluster, JobNode
from tests.support.fakes.virtual_time import run_mortally

THREE_ZONES = ("z1", "z2", "z3", "z1", "z2", "z3")
HAND_OVER_SECONDS = 0.25
_sites: WeakKeyDictionary[JobCluster, Site] = WeakKeyDictionary()


class Site:
    """Node N is in `places[N - 1]`, written "zone" or "zone/rack", and has device 100 + N. Node 1 leads at first."""

    def __init__(self, cluster: JobCluster, places: Sequence[str], *, stored: str = "rs-4-2") -> None:
        _sites.clear()
        _sites[cluster] = self
        self.cluster, self.version = cluster, NEWEST
        self.stock = BlockCounts(blocks={parse_scheme(stored): 10})
        self.policies = {Policy(profile=stored): "photos"}
        self.full: set[NodeId] = set()
        self.refusing = False
        self.electing_until = 0.0
        self.requests: dict[NodeId, int] = {}
        for version in range(OLDEST + 1, NEWEST + 1):
            self.apply(SetVersion(version=version))
        for node, place in zip(cluster.nodes, places, strict=True):
            zone, _, rack = place.partition("/")
            addresses = NodeAddresses(grpc="", s3="", admin="")
            self.apply(UpdateNode(node=node, addresses=addresses, domain=Domain(zone=zone, rack=rack)))
            self.apply(AddDevice(device=DeviceId(100 + node), node=node, weight=10, capacity_bytes=1 << 40))
        self.blocks = ControlTopology(NodeId(1), self)  # type: ignore[arg-type]
        devices = layout_devices(list(self.blocks.devices().values()))
        layout = plan_layout(devices, epoch=LayoutEpoch(1), partitions=16)
        self.apply(ApplyLayout(epoch=layout.epoch, layout=encode_layout(layout)))
        voters = compute_target_members(self.topology(), CONTROL_GROUP, Configuration(members=())).voters
        self.voters = dict.fromkeys(cluster.machines, voters)
        self.leader = dict.fromkeys(cluster.machines, NodeId(1))

    def apply(self, command: Any) -> None:
        self.cluster.apply(NodeId(0), CONTROL_GROUP, command, None)

    def topology(self) -> Topology:
        return self.cluster.machines[CONTROL_GROUP].topology()

    def down(self, *nodes: int) -> None:
        for node in nodes:
            self.cluster.kill(NodeId(node))

    def admission(self, node: int) -> Admission:
        return ListenerState(NodeId(node), self.topology).admission()

    def picture(self) -> SurvivalSnapshot:
        return SurvivalSnapshot(
            topology=self.topology(),
            devices=tuple(self.blocks.devices().values()),
            layout=self.blocks.layout(),
            in_use=(self.blocks.layout(),),
            groups=self._groups(),
            spaces=self._spaces(),
            stock=self.stock,
            now_ms=self.cluster.clock.unix_ms(),
            policies={policy: [bucket] for policy, bucket in self.policies.items()},
        )

    def book(self, node: int = 3) -> JobStore:
        at = self.cluster.nodes[NodeId(node)]
        return JobStore(meta=at, kinds=kinds(at), clock=at.clock)

    async def start(self, kind: str, arguments: Mapping[str, str], *, agreed: str = "", force: bool = False) -> Any:
        deadline = self.cluster.clock.monotonic() + 10
        started = await self.book().start(
            kind, arguments, agreed=agreed, force=force, asked_by="ann", deadline=deadline
        )
        return started[0]

    async def carry_out(self, kind: str, *, force: bool = False, **arguments: str) -> JobRow:
        given = {name.rstrip("_"): value for name, value in arguments.items()}
        return await self.cluster.over(await self.start(kind, given, force=force))

    def history(self) -> History:
        return History(self.cluster.nodes[NodeId(3)], self.cluster.clock)

    # -- the ports Fleet, Leaderships and Traffic ----------------------------------------------------------------

    async def groups(self) -> tuple[GroupFacts, ...]:
        if self.cluster.clock.monotonic() < self.electing_until:
            return tuple(replace(group, leader=NodeId(0), working=frozenset()) for group in self._groups())
        return self._groups()

    async def spaces(self) -> Mapping[DeviceId, Space]:
        return self._spaces()

    async def reports(self) -> NodeReports:
        nodes = dict.fromkeys(self._up(), NodeFacts())
        spaces, groups = self._spaces(), self._groups()
        return NodeReports(
            nodes=nodes, spaces=spaces, groups=groups, holdings=(), silent_shards=(), epochs=frozenset(), scanned=None
        )

    async def hand_over(self, node: NodeId, group: GroupId, to: NodeId, *, seconds: float) -> None:
        await asyncio.sleep(HAND_OVER_SECONDS)
        if self.leader[group] != node:
            raise NotLeader("raft.not_leader", "this node is not the group leader")
        if self.refusing or self.admission(to) is not Admission.OPEN:
            raise DeadlineExceeded("raft.transfer_late", "nobody took leadership over in time")
        self.leader[group] = to

    async def requests_left(self, node: NodeId) -> int | None:
        return self.requests.get(node, 0) if self.admission(node) is Admission.CLOSED else None

    def _up(self) -> frozenset[NodeId]:
        return frozenset(row.node for row in self.topology().nodes if row.liveness is Liveness.UP)

    def _spaces(self) -> dict[DeviceId, Space]:
        return {DeviceId(100 + n): Space(free=0 if n in self.full else 750, total=1000) for n in self._up()}

    def _groups(self) -> tuple[GroupFacts, ...]:
        """A group whose leader is down has elected another by the time that somebody looks."""
        found, up = [], self._up()
        for group, voters in self.voters.items():
            working = up.intersection(voters)
            if self.leader[group] not in working:
                self.leader[group] = max(working) if len(working) > len(voters) // 2 else NodeId(0)
            members = tuple(Member(node=n, replica=ReplicaId(n), role=MemberRole.VOTER) for n in voters)
            configuration = Configuration(members=members)
            found.append(
                GroupFacts(group=group, leader=self.leader[group], configuration=configuration, working=working)
            )
        return tuple(found)


def site(places: Sequence[str] = THREE_ZONES, *, stored: str = "rs-4-2", shards: int = 2) -> Site:
    """On the running virtual loop."""
    return Site(JobCluster(kinds, nodes=len(places), shards=shards), places, stored=stored)


def site_of(cluster: JobCluster) -> Site:
    return _sites[cluster]


class _Late:
    """Stands for the site, which is made only after the kinds of its nodes."""

    def __init__(self, cluster: JobCluster) -> None:
        self._cluster = cluster

    def __getattr__(self, name: str) -> Any:
        return getattr(site_of(self._cluster), name)


class SiteSurvey(Survey):
    def __init__(self, node: JobNode) -> None:
        meta: Any = node
        self.site: Any = _Late(node.cluster)
        super().__init__(meta=meta, topology=ControlTopology(node.id, meta), fleet=self.site, clock=node.clock)
        meta.version = lambda _group: self.site.version

    def policies(self) -> dict[Policy, str]:
        return dict(self.site.policies)

    def list_buckets_by_policy(self) -> dict[Policy, list[str]]:
        return {policy: [bucket] for policy, bucket in self.site.policies.items()}

    async def aside[T](self, work: Callable[[], T]) -> T:
        return work()

    async def remaining(self, node: NodeId) -> Remaining:
        return Remaining()

    async def _read_profile_usage(self, layout: Layout) -> tuple[Load, ...]:
        return tuple(Load(profile=scheme, data_bytes=1) for scheme in self.site.stock.blocks)


class SiteAssessor(Assessor):
    async def picture(self) -> SurvivalSnapshot:
        await asyncio.sleep(0.1)
        picture: SurvivalSnapshot = self.survey.fleet.picture()  # type: ignore[attr-defined]
        return picture


def kinds(node: JobNode) -> list[JobKind]:
    survey, history = SiteSurvey(node), History(node, node.clock)
    handing = LeaderHandover(survey, survey.site, history)
    parts = LocalContext(assessor=SiteAssessor(survey), history=history, handing=handing, traffic=survey.site)
    return [LeaderFailover(parts), DomainFailover("node", parts), DomainFailover("zone", parts), RemoveKind(survey)]


def virtual(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Runs a test in virtual time."""

    @wraps(test)
    def run(*arguments: Any, **named: Any) -> None:
        run_mortally(test(*arguments, **named))

    return run
