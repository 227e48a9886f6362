"""A cluster without daemons, drawn from a seed, that knows the truth about every fragment and replica.

Layouts, writes, substitutes, Raft members and the plan of a recovery come from dwd's own code. The survival model sees
only what the nodes would report: counters, the last scan, and each leader's view of its group.
"""

from collections import Counter
from dataclasses import dataclass, field, replace
from random import Random  # noqa: TID251 - seeded, in a test

from dwd.base.blocks import Handoff, Owner
from dwd.base.errors import Busy, NoSpace
from dwd.base.ids import CONTROL_GROUP, BlockId, GroupId, LayoutEpoch, hex_id
from dwd.base.policy import Goal, Policy
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.core.needs import assess_block, cluster_state_of
from dwd.blocks.placement.core.layout import encode_layout
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.substitutes import choose_substitute
from dwd.blocks.placement.one_node_writes import judge_one_node_writes
from dwd.blocks.placement.topology import DeviceHealth, layout_devices
from dwd.blocks.store import ErasureBlockStore, StoreOptions
from dwd.cluster.decommission.rpc.node_reports import decode_node_reports
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot, sum_block_counts
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import (
    DeviceRow,
    DeviceState,
    Domain,
    LayoutRow,
    Liveness,
    NodeAddresses,
    NodeRow,
    RemovedNodeRow,
    SettingRow,
)
from dwd.meta.core.control.shard_map import ShardMap
from dwd.meta.core.membership import THREE_AND_TWO, compute_target_members
from dwd.meta.core.pins import voters_setting
from dwd.node.blocks.control_topology import ControlTopology
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.raft.core.types import Configuration, MemberRole
from dwd.runtime.clock import SystemClock
from tests.support.fakes.memory_blocks import SeededRng

PARTITIONS = 8
SMALL, LARGE = b"s" * 8, b"l" * 64
SHARD = GroupId(1)
COMMIT = 50_000
PROFILES = ("auto", "auto", "auto", "none", "replica-2", "replica-3", "rs-2-1", "rs-2-2", "rs-3-2", "rs-4-2")


@dataclass
class Replica:
    role: MemberRole
    last: int = COMMIT
    needs_snapshot: bool = False


@dataclass
class World:
    random: Random
    nodes: dict = field(default_factory=dict)
    devices: dict = field(default_factory=dict)
    disks: dict = field(default_factory=dict)
    """The physical disk of each device, and of each node's data_dir."""
    layouts: list = field(default_factory=list)
    is_layout_due: bool = False
    settings: tuple = ()
    removed: tuple = ()
    groups: dict = field(default_factory=dict)
    policies: list = field(default_factory=list)
    rows: list = field(default_factory=list)
    full: set = field(default_factory=set)
    scan: pb.StoredProtection | None = None
    alarm: str = ""
    story: list = field(default_factory=list)
    _topology: Topology | None = None

    def __post_init__(self):
        self.blocks = ControlTopology(1, self)
        self.blocks.goal = lambda bucket: Goal.NONE

    def copy(self):
        return replace(self, nodes=dict(self.nodes), devices=dict(self.devices), layouts=list(self.layouts), story=[])

    # -- the cluster ---------------------------------------------------------------------------------------------

    def topology(self):
        if self._topology is None:
            self._topology = Topology(
                cluster=None,
                nodes=tuple(self.nodes.values()),
                devices=tuple(self.devices.values()),
                layouts=tuple(self.layouts),
                shard_map=ShardMap(epoch=1, ranges=()),
                settings=self.settings,
                removed=self.removed,
            )
        return self._topology

    def _note_change(self):
        self._topology = self.scan = None

    def set_setting(self, name, value):
        self.settings = (
            *(row for row in self.settings if row.name != name),
            SettingRow(name=name, value=value, changed=0),
        )
        self._topology = None

    def add_node(self, zone, disks):
        """`disks` has a number for each device; equal numbers share a disk, and 0 is the disk of data_dir."""
        node = len(self.nodes) + len(self.removed) + 1
        self.nodes[node] = NodeRow(
            node=node,
            name=f"n{node}",
            addresses=NodeAddresses(grpc="", s3="", admin=""),
            domain=Domain(zone=zone),
            sealing_key=b"",
            sealed_keyring=b"",
            liveness=Liveness.UP,
            liveness_since=0,
            joined=0,
        )
        self.disks = {**self.disks, node: f"sd0@{node}"}
        for number, disk in enumerate(disks):
            device, weight = 100 * node + number, self.random.choice((10, 10, 20, 40))
            self.disks[device] = f"sd{disk}@{node}"
            self.devices[device] = DeviceRow(
                device=device,
                node=node,
                weight=weight,
                capacity_bytes=weight << 30,
                state=DeviceState.ACTIVE,
                state_since=0,
                reason="",
                rack="",
            )
        self._note_change()

    def set_device_state(self, device, state):
        self.devices[device] = replace(self.devices[device], state=state)
        self._note_change()

    def stop_node(self, node):
        self.nodes[node] = replace(self.nodes[node], liveness=Liveness.DOWN)
        self._note_change()

    def start_node(self, node):
        self.nodes[node] = replace(self.nodes[node], liveness=Liveness.UP)
        self._note_change()

    def remove_node(self, node):
        """Removes the node by force, whatever is still on its devices."""
        for device in self.list_devices({node}):
            del self.devices[device]
        self.removed += (RemovedNodeRow(node=node, name=self.nodes.pop(node).name, removed=0),)
        self._note_change()

    def apply_layout(self):
        previous = self.blocks.layout() if self.layouts else None
        devices, epoch = layout_devices(list(self.blocks.devices().values())), LayoutEpoch(len(self.layouts) + 1)
        layout = plan_layout(devices, epoch=epoch, previous=previous, partitions=PARTITIONS)
        self.layouts.append(LayoutRow(epoch=epoch, layout=encode_layout(layout), applied=0))
        self._note_change()

    def choose_members(self, *, witnesses=False):
        """Gives every group its desired members."""
        if witnesses:
            self.settings = (SettingRow(name=voters_setting(SHARD), value=THREE_AND_TWO, changed=0),)
            self._note_change()
        for group in (CONTROL_GROUP, SHARD):
            roles = compute_target_members(self.topology(), group, Configuration(members=())).roles()
            self.groups[group] = {node: Replica(role) for node, role in roles.items()}

    def list_running(self):
        return {node for node, row in self.nodes.items() if row.liveness is Liveness.UP}

    def list_devices(self, nodes):
        return {device for device, row in self.devices.items() if row.node in nodes}

    def list_readable(self):
        return {device for device, view in self.blocks.devices().items() if view.health is DeviceHealth.UP}

    # -- blocks --------------------------------------------------------------------------------------------------

    async def put(self, fragment, *, deadline):
        """Stands for the devices of all nodes."""
        if fragment.device in self.full:
            raise NoSpace("blocks.device_full", "full")

    async def write_everywhere(self, policy, partitions=range(PARTITIONS)):
        """Writes a small and a large block to each partition. Returns their rows, with None for a rejected one."""
        clock, rows = SystemClock(), []
        options = StoreOptions(
            small_block_bytes=len(LARGE),
            judge_one_node_writes=lambda bucket: judge_one_node_writes(bucket, policy, self.topology()),
        )
        store = ErasureBlockStore(topology=self.blocks, fragments=self, clock=clock, rng=SeededRng(1), options=options)
        for partition in partitions:
            place = bytes(8) + (partition * 65_536 // PARTITIONS).to_bytes(2)
            store.new_block_id = lambda place=place: BlockId(place + bytes(6))
            for data in (SMALL, LARGE):
                try:
                    owner, deadline = Owner(bucket="b", key="k"), clock.monotonic() + 600
                    rows.append(await store.write(data, policy=policy, owner=owner, deadline=deadline))
                except Busy, NoSpace:
                    rows.append(None)
        await store.close()
        return rows

    async def write(self, partitions=range(PARTITIONS)):
        for policy in self.policies:
            self.rows += filter(None, await self.write_everywhere(policy, partitions))

    def is_readable(self, row, readable):
        return len(readable.intersection(locate_fragments(self.blocks, row).values())) >= parse_scheme(row.profile).data

    def repair(self, share):
        """Moves this share of the blocks to the newest layout, and rebuilds what they lack where it can."""
        readable, layout = self.list_readable(), self.blocks.layout()
        nodes = {device: row.node for device, row in self.devices.items()}
        for position, row in enumerate(self.rows):
            if self.random.random() >= share or not self.is_readable(row, readable):
                continue
            homes = layout.assigned_devices(row.block, parse_scheme(row.profile).fragments)
            places = [
                home if home in readable and home not in homes[:index] else None for index, home in enumerate(homes)
            ]
            for index, device in enumerate(places):
                places[index] = device or choose_substitute(index, places, sorted(nodes), nodes, readable.__contains__)
            self.rows[position] = replace(
                row,
                layout_epoch=layout.epoch,
                handoffs=tuple(Handoff(index=i, device=d) for i, d in enumerate(places) if d not in {None, homes[i]}),
                missing=tuple(index for index, device in enumerate(places) if device is None),
            )
        self.scan = None  # a leader reports that it is counting again once its repairs are done

    def scan_blocks(self):
        """Finds the weakest block, as a shard's leader does."""
        views, newest = self.blocks.devices(), self.blocks.layout()
        state, nodes = cluster_state_of(newest.epoch, views, 0, 1), {d: view.node for d, view in views.items()}
        needs = []
        for row in self.rows:
            width = parse_scheme(row.profile).fragments
            intended = self.blocks.layout_of(row.layout_epoch).assigned_devices(row.block, width)
            where, target = locate_fragments(self.blocks, row), newest.assigned_devices(row.block, width)
            needs.append(assess_block(row, where, intended, target, state, nodes))
        if needs:
            self.scan = pb.StoredProtection(
                device_failures_tolerated=min(need.survives for need in needs),
                node_failures_tolerated=min(need.survives_nodes for need in needs),
                down_devices=map(hex_id, state.down),
            )

    # -- what the nodes report -----------------------------------------------------------------------------------

    def find_leader(self, group, running):
        """Returns a node that could be elected among those running, or None."""
        replicas = self.groups[group]
        voters = [node for node, replica in replicas.items() if replica.role is not MemberRole.LEARNER]
        committing = [node for node in voters if node in running and not replicas[node].needs_snapshot]
        with_data = [node for node in committing if replicas[node].role is MemberRole.VOTER]
        if len(committing) <= len(voters) // 2 or not with_data:
            return None
        return max(with_data, key=lambda node: replicas[node].last)

    def take_snapshot(self):
        running = self.list_running()
        reports = decode_node_reports({node: self._report(node, running) for node in running}, list(self.groups))
        epochs = reports.epochs if not reports.silent_shards else range(1, len(self.layouts) + 1)
        return SurvivalSnapshot(
            topology=self.topology(),
            devices=tuple(self.blocks.devices().values()),
            layout=self.blocks.layout(),
            in_use=tuple(map(self.blocks.layout_of, sorted(epochs))),
            groups=reports.groups,
            spaces=reports.spaces,
            stock=sum_block_counts(reports.holdings, reports.silent_shards),
            now_ms=0,
            nodes=reports.nodes,
            policies={policy: [f"b{number}"] for number, policy in enumerate(self.policies)},
            scanned=reports.scanned,
        )

    def _report(self, node, running):
        reply, own_disk = pb.NodeStatusReply(), [pb.DiskSet(disks=[self.disks[node]])]
        reply.node.id = hex_id(node)
        reply.storage.CopyFrom(pb.NodeStorage(machine=str(node), data_disks=own_disk, key_disks=own_disk))
        for device in self.list_devices({node}) & self.list_readable():
            reply.devices.add(
                id=hex_id(device),
                state="full" if device in self.full else "active",
                total_bytes=1000,
                free_bytes=900,
                disks=[pb.DiskSet(disks=[self.disks[device]])],
            )
        for group, replicas in self.groups.items():
            if node in replicas:
                reply.groups.append(self._report_group(group, node, self.find_leader(group, running)))
        if self.find_leader(SHARD, running) == node:
            kinds = Counter((row.profile, len(row.missing), bool(row.handoffs)) for row in self.rows)
            stored = reply.shards.add(group=SHARD, leads=True).stored
            stored.SetInParent()
            stored.layout_epochs.extend({row.layout_epoch for row in self.rows})
            for (profile, missing, handed_off), count in kinds.items():
                stored.kinds.add(profile=profile, missing=missing, handed_off=handed_off, blocks=count)
            reply.redundancy.blocks = len(self.rows)
            reply.redundancy.stored.CopyFrom(self.scan or pb.StoredProtection(recounting=True))
        return reply

    def _report_group(self, group, node, leader):
        info = pb.GroupInfo(
            alarm=self.alarm, group=group, leader=hex_id(leader) if leader else "", term=2, commit_index=COMMIT
        )
        for member, replica in self.groups[group].items():
            reported = info.members.add(node=hex_id(member), replica=hex_id(member), role=replica.role.name.lower())
            if node == leader:
                reported.state = "leader" if member == node else "snapshot" if replica.needs_snapshot else "replicate"
                reported.match_index, reported.caught_up = replica.last, replica.last == COMMIT
                reported.in_sync = reported.caught_up
        return info


async def draw_world(seed):
    """Returns a cluster after its history, and whether that history left it settled."""
    random = Random(seed)
    world, zones = World(random), random.choice(("a", "a", "ab", "abc", "aab"))
    count, shares_disks = random.choice((1, 2, 2, 3, 3, 4, 5, 5, 7)), random.random() < 0.3

    def add_node():
        devices = random.choice((1, 1, 2, 3))
        disks = [random.randrange(3) for _ in range(devices)] if shares_disks else range(1, devices + 1)
        world.add_node(zones[len(world.nodes) % len(zones)], disks)

    for _ in range(count):
        add_node()
    world.apply_layout()
    world.choose_members(witnesses=random.random() < 0.2)
    goals = (Goal.NONE,) * 5 + (Goal.NODE, Goal.ZONE, Goal.DEVICE)
    for _ in range(random.randint(1, 2)):
        policy = Policy(
            profile=random.choice(PROFILES), goal=random.choice(goals), allow_fallback=random.random() < 0.2
        )
        world.policies.append(policy if all(await world.write_everywhere(policy)) else Policy())
    await world.write()
    steps = random.choice((0, 0, 1, 2, 3, 5))
    for _ in range(steps):
        await _take_step(world, add_node)
    if random.random() < 0.8:
        world.scan_blocks()
    await world.write(random.sample(range(PARTITIONS), random.choice((0, 3))))
    if steps and random.random() < 0.2:
        add_node()
        world.story.append("a node joins, and the layout does not have it yet")
        world.is_layout_due = True
    return world, not steps


async def _take_step(world, add_node):
    random, running, readable = world.random, sorted(world.list_running()), sorted(world.list_readable())
    step = random.choice(("grow", "shrink", "stop", "start", "dead disk", "retire", "fill", "lag", "repair", "write"))
    node, device = random.choice(running), random.choice(readable)
    others = set(readable) - world.list_devices({node})
    if step == "grow":
        add_node()
        world.apply_layout()
        world.choose_members()
    elif step == "shrink" and others:
        world.remove_node(node)
        world.apply_layout()
        world.choose_members()
    elif step == "stop" and others:
        world.stop_node(node)
    elif step == "start" and (stopped := sorted(world.nodes.keys() - running)):
        world.start_node(stopped[0])
    elif step in {"dead disk", "retire"} and len(readable) > 1:
        world.set_device_state(device, DeviceState.FAILED if step == "dead disk" else DeviceState.LOST)
        if step == "retire":
            world.apply_layout()
    elif step == "fill":
        world.full.add(device)
    elif step == "lag":
        replicas = world.groups[group := random.choice(list(world.groups))]
        if node in replicas and node != world.find_leader(group, running):
            replicas[node] = replace(replicas[node], last=random.choice((0, COMMIT - 500)))
            replicas[node].needs_snapshot = not replicas[node].last
    elif step == "write":
        await world.write()
    share = random.choice((0, 0, 0.5, 1)) if step != "repair" else 1
    world.repair(share)
    world.story.append(f"{step} (n{node}, device {device}), repaired {share:.0%}")
