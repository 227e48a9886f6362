"""The traffic of control with and without relays, and what a copy of it weighs.

A real Raft core stands for each node, with the daemon's options. They run in lockstep: a message takes no time. Each
message is counted as a frame of its own, in the bytes of the real encoder and without those of gRPC and TLS.
"""

import tracemalloc
from collections import Counter
from contextlib import closing
from dataclasses import replace

from dwd.base.ids import CONTROL_GROUP, NodeId
from dwd.base.units import KIB, MIB
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.membership import LeaderView, compute_target_members, list_pending_changes, next_step
from dwd.meta.freshness import FRESHNESS_SECONDS
from dwd.raft.core.configuration_codec import decode_configuration, encode_configuration
from dwd.raft.core.messages import Message
from dwd.raft.core.options import NodeOptions
from dwd.raft.options import HostOptions
from dwd.raft.rpc.encode import Encoder
from perf.cluster.scale.fleet import Fleet
from perf.cluster.scale.table import Figures, How, Row, timed
from tests.support.fakes.meta_group import Group
from tests.support.raft.many import Many

OPTIONS = HostOptions().node_options(CONTROL_GROUP)
TICKS_A_SECOND = 1_000 // OPTIONS.tick_ms
SECONDS = 2
CHANGE = bytes(200)

FLAT_MESSAGES = Row("leader's messages a second without relays", How.COUNTED)
FLAT_BYTES = Row("leader's KiB a second without relays", How.COUNTED)
MESSAGES = Row("leader's messages a second", How.COUNTED)
BYTES = Row("leader's KiB a second", How.COUNTED)
BUSIEST = Row("busiest other node's messages a second", How.COUNTED)
RELAY_LOST = Row("all copies follow again after a relay died, s", How.SIMULATED, aim=FRESHNESS_SECONDS)
LEADER_LOST = Row("all copies follow again after the leader died, s", How.SIMULATED, aim=FRESHNESS_SECONDS)
MEMBERS = Row("leader's look at who should be a member, ms", How.TIMED)
READING = Row("reading the topology after a change, ms", How.TIMED)
MEMORY = Row("memory of topology and members on each node, MiB", How.TIMED)


def measure(fleet: Fleet) -> Figures:
    figures = _weigh(fleet)
    if fleet.size == 1:
        return figures
    flat = _traffic(_started(fleet, replace(OPTIONS, relay_above=fleet.size)))
    many = _started(fleet, OPTIONS)
    messages, size, busiest = _traffic(many)
    traffic = {FLAT_MESSAGES: flat[0], FLAT_BYTES: flat[1], MESSAGES: messages, BYTES: size, BUSIEST: busiest}
    if fleet.size > OPTIONS.relay_above:
        traffic[RELAY_LOST] = _seconds_without(many, len(fleet.control.voters()) + 1)
    return {**traffic, LEADER_LOST: _seconds_without(many, many.leader), **figures}


def _started(fleet: Fleet, options: NodeOptions) -> Many:
    many = Many(fleet.control, options)
    many.elect()
    many.tick(TICKS_A_SECOND)
    return many


def _traffic(many: Many) -> tuple[float, float, float]:
    """Return the leader's messages and KiB a second, sent and received, and the messages of the busiest other node."""
    messages, size, encoder = Counter[int](), 0, Encoder(NodeId(1), lambda: 0)

    def count(message: Message) -> bool:
        nonlocal size
        messages.update((message.source, message.target))
        if many.leader in (message.source, message.target):
            size += len(encoder.frame(NodeId(message.target), [(CONTROL_GROUP, message)]))
        return True

    many.passes, reads = count, []
    for tick in range(SECONDS * TICKS_A_SECOND):
        many.propose(CHANGE)
        reads += [many.read(replica) for replica in many.nodes if (replica + tick) % TICKS_A_SECOND == 0]
        many.tick()
    many.passes = lambda _: True
    many.tick(OPTIONS.heartbeat_ticks)
    assert all(read in many.answered for read in reads)
    return messages.pop(many.leader) / SECONDS, size / KIB / SECONDS, max(messages.values()) / SECONDS


def _seconds_without(many: Many, replica: int) -> float:
    """Let a machine fall silent; return how long it takes until all others have applied a change made after that."""
    many.down.add(replica)
    ticks = many.elect()
    many.propose(CHANGE)
    last = many.nodes[many.leader].status().last
    while any(index < last for other, index in many.applied.items() if other not in many.down):
        many.tick()
        ticks += 1
    return ticks / TICKS_A_SECOND


def _weigh(fleet: Fleet) -> Figures:
    with closing(Group(fleet.directory / "control", CONTROL_GROUP)) as control:
        _, reading = timed(lambda: control.ask(GetTopology()))
        tracemalloc.start()
        topology, members = control.ask(GetTopology()), decode_configuration(encode_configuration(fleet.control))
        held, _ = tracemalloc.get_traced_memory()
        tracemalloc.stop()
    nodes = frozenset(fleet.nodes)
    seen = LeaderView(
        leader=NodeId(1), configuration=members, caught_up=nodes, missing=(), reachable=nodes, admissible=nodes
    )

    def look() -> None:
        aim = compute_target_members(topology, CONTROL_GROUP, members)
        assert next_step(aim, seen) is None
        assert not list_pending_changes(aim, members)

    return {MEMBERS: 1_000 * timed(look)[1], READING: 1_000 * reading, MEMORY: held / MIB}
