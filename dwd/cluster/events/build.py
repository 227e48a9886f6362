"""Builds a node's event reporter."""

from __future__ import annotations

from dwd.base.clock import Clock
from dwd.base.ids import NodeId
from dwd.base.version import VERSION
from dwd.blocks.healing.context import HealContext
from dwd.cluster.events.elections import Elections, ElectionSource
from dwd.cluster.events.repairs import Repairs
from dwd.cluster.events.reporter import Reporter, Start
from dwd.meta.client import MetaClient


def build_event_reporter(
    node: NodeId, meta: MetaClient, host: ElectionSource, healing: HealContext, clock: Clock
) -> Reporter:
    boot = meta.random_id()
    sources = (
        Start(node=node, version=VERSION, boot=boot),
        Elections(node=node, host=host),
        Repairs(node=node, untold=healing.worker.healed.untold, waiting=lambda: len(healing.queue), boot=boot),
    )
    return Reporter(sources=sources, meta=meta, topology=meta.view.topology, clock=clock)
