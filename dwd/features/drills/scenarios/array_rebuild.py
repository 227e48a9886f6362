"""Decodes a sample of a real node's data without that node, and projects the time to rebuild all of it."""

from collections import Counter
from dataclasses import replace

from dwd.base.errors import Conflict
from dwd.base.ids import NodeId
from dwd.base.units import counted, format_bytes, format_duration
from dwd.blocks.healing.core.repair_time import START_SECONDS, Hardware, count_reads_per_write, spread
from dwd.blocks.healing.trial_rebuild import TrialRebuild, TrialResult
from dwd.blocks.store import ErasureBlockStore
from dwd.cluster.decommission.core.facts import Facts
from dwd.cluster.decommission.core.hardware import describe_hardware
from dwd.cluster.decommission.gather import Survey
from dwd.features.drills.core.spec import DrillSpec
from dwd.features.drills.drill_run import DrillPlan, DrillRun
from dwd.features.drills.scratch.cluster import ScratchCluster
from dwd.meta.catalogue import ClientCatalogue
from dwd.meta.core.control.lookup import resolve_node
from dwd.meta.core.control.rows import NodeRow
from dwd.runtime.clock import SystemRng

SLOWDOWN_MIN = 0.5
"""The fastest that a sample counts as, because the caches of the disks may have served it."""
FAILURES_NAMED_MAX = 3


class ArrayRebuild:
    """The scenario that only reads from the real cluster. By default it takes the node that stores the most."""

    def __init__(self, survey: Survey, store: ErasureBlockStore) -> None:
        self._survey, self._store = survey, store

    async def outline(self, spec: DrillSpec) -> DrillPlan:
        """Returns the drill's plan. Raises Conflict if there is nothing to decode, or no other node to decode from."""
        meta = self._survey.meta
        if len(meta.view.topology().nodes) == 1:
            raise Conflict(
                "drill.one_node",
                "the data of the only node cannot be rebuilt without it",
                hint="add a node, or test your backups with `dwctl drill run full-restore`",
            )
        node = await self._choose_node(spec)
        if not (await self._survey.remaining(node.node)).blocks:
            raise Conflict("drill.no_data", f"node {node.name} stores no blocks", hint="choose another with --node")
        whose = f"node {node.name}" if spec.node else "the fullest node"
        return DrillPlan(
            scope=(
                f"a sample of the blocks on {whose} of THIS cluster is decoded from the other nodes",
                "the drill only reads, at the pace of repair; its RTO is the projected time to rebuild that node",
            )
        )

    async def play(self, drill: DrillRun, scratch: ScratchCluster) -> None:
        """Decodes the sample, and records the projected time as the RTO if every block was decoded."""
        del scratch
        survey, node = self._survey, await self._choose_node(drill.spec)
        facts = await survey.collect_facts(node.node)
        hardware = describe_hardware(facts.topology, facts.spaces)
        held = f"{format_bytes(facts.held_bytes)} in fragments of {counted(facts.held_blocks, 'block', commas=True)}"
        await drill.note(f"node {node.name} stores {held}", then="the sample to be decoded")
        trial = TrialRebuild(self._store, ClientCatalogue(survey.meta), SystemRng(), set(survey.devices(node.node)))
        result = await trial.run(survey.meta.shards(), hardware)
        is_decoded = bool(result.blocks) and not result.failures
        drill.check(f"every sampled block is decoded without {node.name}", is_decoded, _describe_result(result))
        if is_decoded:
            seconds, target = project_rebuild(facts, node.node, hardware, max(SLOWDOWN_MIN, result.slowdown))
            basis = f"projected from the sample's speed, for rebuilding {held} onto {target}"
            drill.report = replace(drill.report, rto=replace(drill.report.rto, seconds=round(seconds), basis=basis))
            drill.record_rpo(0, "every sampled block matched its checksum")

    async def _choose_node(self, spec: DrillSpec) -> NodeRow:
        topology = self._survey.meta.view.topology()
        if spec.node:
            return resolve_node(topology, spec.node)
        spaces, used = await self._survey.fleet.spaces(), Counter[NodeId]()
        for row in topology.devices:
            used[row.node] += spaces[row.device].used if row.device in spaces else 0
        return max(topology.nodes, key=lambda row: used[row.node])


def project_rebuild(facts: Facts, node: NodeId, hardware: Hardware, slowdown: float) -> tuple[float, str]:
    """Returns the seconds to rebuild the node's fragments, and says which devices would receive them."""
    others = {view.device: view.weight for view in facts.devices if view.node != node and view.is_placeable}
    needs_replacement = len(others) < max((load.profile.fragments for load in facts.loads), default=0)
    targets = {view.device: max(1, view.weight) for view in facts.devices_of(node)} if needs_replacement else others
    seconds = hardware.estimate_repair_seconds(
        rows=sum(load.blocks for load in facts.loads),
        fragments=facts.held_blocks,
        read=spread(facts.held_bytes * count_reads_per_write(facts.loads), others),
        written=spread(facts.held_bytes, targets),
    )
    target = "a replacement, since too few devices would remain" if needs_replacement else "the other nodes"
    return START_SECONDS + slowdown * (seconds - START_SECONDS), target


def _describe_result(result: TrialResult) -> str:
    sample = f"{counted(result.blocks, 'block')} ({format_bytes(result.bytes)})"
    if not result.failures:
        return f"{sample} in {format_duration(result.seconds)}"
    named = (f"{owned.bucket}/{owned.key}: {error.message}" for owned, error in result.failures[:FAILURES_NAMED_MAX])
    return f"{len(result.failures)} of {sample} failed; {'; '.join(named)}"
