"""Builds the worker that discovers other nodes while this one has no contact with the control group's leader."""

from __future__ import annotations

from dwd.base.ids import CONTROL_GROUP
from dwd.net.discovery.finder import Finder
from dwd.node.context import NodeContext
from dwd.node.network import Network
from dwd.raft.host.host import Host

LEADER_SILENCE_SECONDS = 3.0
"""A leader that has been silent this long may have moved, or may not know this node's address."""


def discovery_worker(node_context: NodeContext, network: Network, host: Host) -> Finder:
    def has_leader() -> bool:
        leader = host.leader_node(CONTROL_GROUP)
        return leader != 0 and host.last_contact(leader) <= LEADER_SILENCE_SECONDS

    seeds = map(str, node_context.settings.cluster.seeds)
    return Finder(network.whereabouts, network.telling, seeds=seeds, has_leader=has_leader)
