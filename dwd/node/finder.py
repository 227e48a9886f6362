"""Builds the worker that looks for the other nodes while this one hears no leader of control."""

from __future__ import annotations

from dwd.addresses.finder import Finder
from dwd.base.ids import CONTROL_GROUP
from dwd.node.essentials import Essentials
from dwd.node.network import Network
from dwd.raft.host.host import Host

LEADER_SILENCE_SECONDS = 3.0
"""A leader of control that was not heard for so long may be elsewhere, or this node unknown to it."""


def finder_of(essentials: Essentials, network: Network, host: Host) -> Finder:
    def has_leader() -> bool:
        leader = host.leader_node(CONTROL_GROUP)
        return leader != 0 and host.last_contact(leader) <= LEADER_SILENCE_SECONDS

    seeds = map(str, essentials.settings.cluster.seeds)
    return Finder(network.whereabouts, network.telling, seeds=seeds, has_leader=has_leader)
