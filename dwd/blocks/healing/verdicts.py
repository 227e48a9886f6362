"""Assesses block rows, once for all rows that are stored alike.

What a block needs depends only on its partition, its scheme, its layout and its marks, so a scan of millions of rows
has only thousands of different answers.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from typing import NamedTuple

import structlog

from dwd.base.blocks import StoredBlock
from dwd.base.ids import BlockId, DeviceId, LayoutEpoch, NodeId
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.core.needs import BlockNeeds, ClusterState, assess_block
from dwd.blocks.placement.core.layout import partition_of
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.topology import Topology
from dwd.meta.core.shard.queries import BlockKind

VERDICTS_MAX = 16_384

_log = structlog.get_logger("dwd.blocks")


class Verdict(NamedTuple):
    """What a block needs, ignoring conversions, and the device of each of its fragments."""

    needs: BlockNeeds
    places: Mapping[int, DeviceId]


def map_device_nodes(topology: Topology) -> dict[DeviceId, NodeId]:
    return {device: view.node for device, view in topology.devices().items()}


def judge_row(
    topology: Topology, row: StoredBlock, world: ClusterState, nodes: Mapping[DeviceId, NodeId]
) -> Verdict | None:
    """Assesses one row. Returns None if this node lacks the block's layout."""
    layout, fragments = topology.layout_of(row.layout_epoch), parse_scheme(row.profile).fragments
    if layout is None:
        _log.warning(
            "block has an unknown layout", block=row.block.hex(), epoch=row.layout_epoch, hint="see `dwctl layout show`"
        )
        return None
    places, intended = locate_fragments(topology, row), layout.assigned_devices(row.block, fragments)
    target = topology.layout().assigned_devices(row.block, fragments)
    return Verdict(assess_block(row, places, intended, target, world, nodes), places)


class Verdicts:
    """A cache of `judge_row`. Call `prepare` before each run of judgments, and do not await anything during the run."""

    _topology: Topology
    _world: ClusterState

    def __init__(self) -> None:
        self._inputs: object = None
        self._nodes: dict[DeviceId, NodeId] = {}
        self._partitions: dict[LayoutEpoch, int] = {}
        self._verdicts: dict[Hashable, Verdict] = {}

    def prepare(self, topology: Topology, world: ClusterState) -> None:
        """Sets the state of the cluster, and forgets all verdicts if that has changed."""
        self._topology, self._world, self._nodes = topology, world, map_device_nodes(topology)
        if (inputs := (world, self._nodes, topology.layout().epoch)) != self._inputs:
            self._inputs = inputs
            self._partitions.clear()
            self._verdicts.clear()

    def judge(self, row: StoredBlock) -> Verdict | None:
        partition = self._find_partition(row.block, row.layout_epoch)
        key = (partition, row.profile, row.layout_epoch, row.handoffs, row.missing, row.wanted)
        if (verdict := self._verdicts.get(key)) is None:
            verdict = judge_row(self._topology, row, self._world, self._nodes)
            if len(self._verdicts) >= VERDICTS_MAX:
                self._verdicts.clear()
            if verdict is not None and partition is not None:
                self._verdicts[key] = verdict
        return verdict

    def judge_unmarked(self, block: BlockId, kind: BlockKind) -> Verdict | None:
        """Judges a block that is not marked for repair, without its row."""
        key = (self._find_partition(block, kind.layout_epoch), kind.profile, kind.layout_epoch, (), (), "")
        return self._verdicts.get(key) or self.judge(
            StoredBlock(block=block, profile=kind.profile, length=1, crc32c=0, layout_epoch=kind.layout_epoch)
        )

    def _find_partition(self, block: BlockId, epoch: LayoutEpoch) -> int | None:
        """Returns the block's partition in its own or the newest layout, whichever has more partitions."""
        if epoch not in self._partitions:
            if (layout := self._topology.layout_of(epoch)) is None:
                return None
            self._partitions[epoch] = max(layout.partitions, self._topology.layout().partitions)
        return partition_of(block, self._partitions[epoch])
