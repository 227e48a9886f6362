"""Moves the cluster's nodes to the target release of an upgrade, or back to its source release.

Nodes are switched in waves. A wave is a set of nodes that restart together.
Invariant: a wave begins only when no node upgrade is in progress, and the cluster can work without the wave's nodes.
"""

from collections.abc import Collection, Mapping, Sequence

from dwd.base.frozen import frozen
from dwd.base.units import format_duration, join_first_few
from dwd.features.slo.core.burns import describe_breach
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.preflight import Check
from dwd.features.upgrade.core.snapshot import (
    ClusterSnapshot,
    NodeSnapshot,
    explain_not_caught_up,
    explain_quorum_loss,
    explain_unhealthy,
    explain_unsettled,
)
from dwd.features.upgrade.core.values import NodeUpgrade, Stage, Upgrade
from dwd.features.upgrade.core.waves import next_wave
from dwd.features.upgrade.node_upgrader import PATIENCE_SECONDS, NodeUpgrader, poll_seconds
from dwd.features.upgrade.ports import SWITCH_VALID_SECONDS
from dwd.meta.jobs.kinds import RunningJob


@frozen
class RolloutFailure:
    """Why a rollout did not complete. `ours` is true if the new release may be the cause."""

    reason: str
    ours: bool = True


class Rollout:
    """Upgrades or rolls back the nodes in waves.

    With `forced`, a rollback restarts nodes even if writes may fail, and does not wait for redundancy to be restored.
    """

    def __init__(
        self, context: UpgradeContext, job: RunningJob, upgrade: Upgrade, *, back: bool = False, forced: bool = False
    ) -> None:
        self._context, self._cluster, self._job, self._upgrade = context, context.cluster, job, upgrade
        self._back, self._forced = back, forced
        self._redundant = not forced and Check.SURVIVAL not in upgrade.order.waived
        self._upgrader = NodeUpgrader(context, job, upgrade, back=back, heals=not forced, holdup=self._find_blocker)

    async def run(self, only: str = "") -> RolloutFailure | None:
        """Switches every node, or `only` the named one. Returns None on success, or why it cannot continue."""
        if self._back:
            await self._wait_for_switch_requests()
        free_at = self._context.clock.monotonic()
        while True:
            passages, snapshot = await self._upgrader.read_node_upgrades(), await self._cluster.snapshot()
            passages = {name: passage for name, passage in passages.items() if name in snapshot.nodes}
            if under_way := [passage for passage in passages.values() if passage.is_in_progress]:
                await self._upgrader.complete_node_upgrades(under_way)
                free_at = self._context.clock.monotonic()
                continue
            lost = self._find_failed_nodes_to_skip(passages, snapshot)
            if failure := await self._detect_failure(
                {n: passage for n, passage in passages.items() if n not in lost}, snapshot
            ):
                return failure
            forward = await self._read_forward_upgrades() if self._back else passages
            pending = self._list_pending(snapshot, passages, forward)
            await self._job.report(done=len(snapshot.nodes) - len(pending), total=len(snapshot.nodes))
            if not (pending := (pending & {only} if only else pending) - lost.keys()):
                return self._find_recorded_failure(lost)
            wave, blocker = await self._choose_wave(snapshot, pending, forward)
            if not blocker:
                await self._upgrader.begin(wave, short=0 if self._redundant else snapshot.short or 0)
            elif (waited := self._context.clock.monotonic() - free_at) > PATIENCE_SECONDS:
                return RolloutFailure(
                    reason=f"timed out after {format_duration(PATIENCE_SECONDS)}: {blocker}", ours=False
                )
            else:
                await self._job.report(blocker=blocker)
                await self._job.wait(poll_seconds(snapshot, waited))

    async def read_failure(self) -> RolloutFailure | None:
        """Returns the failure of a node that this job has recorded, if there is one."""
        return self._find_recorded_failure(await self._upgrader.read_node_upgrades())

    async def record_node_failure(self, name: str, reason: str) -> RolloutFailure:
        """Records that a node failed after it had completed its switch."""
        if (passage := (await self._upgrader.read_node_upgrades()).get(name)) is None:  # it was removed before its turn
            return RolloutFailure(reason=f"{name} failed: {reason}")
        return _make_failure(await self._upgrader.fail(passage, reason))

    async def _wait_for_switch_requests(self) -> None:
        """Delays the start of a rollback until the last switch request of the upgrade has arrived or expired."""
        switching = [
            name for name, passage in (await self._read_forward_upgrades()).items() if passage.stage is Stage.SWITCHING
        ]
        if switching and not await self._upgrader.read_node_upgrades():
            await self._job.report(blocker=f"the request to switch {join_first_few(switching)} to arrive or expire")
            await self._job.wait(SWITCH_VALID_SECONDS)

    def _find_recorded_failure(self, passages: Mapping[str, NodeUpgrade]) -> RolloutFailure | None:
        failed = (
            passage for passage in passages.values() if passage.stage is Stage.FAILED and passage.job == self._job.id
        )
        return next(map(_make_failure, failed), None)

    def _find_failed_nodes_to_skip(
        self, passages: Mapping[str, NodeUpgrade], snapshot: ClusterSnapshot
    ) -> dict[str, NodeUpgrade]:
        """Returns the nodes that a forced rollback skips, because they failed in this job and are still down.

        The result is empty unless the rollback is forced.
        """
        failed = (
            passage for passage in passages.values() if passage.stage is Stage.FAILED and passage.job == self._job.id
        )
        return {passage.node: passage for passage in failed if self._forced and snapshot.nodes[passage.node].is_down}

    async def _detect_failure(
        self, passages: Mapping[str, NodeUpgrade], snapshot: ClusterSnapshot
    ) -> RolloutFailure | None:
        if (failure := self._find_recorded_failure(passages)) or self._back or not passages:
            return failure
        for name, passage in passages.items():
            runs = snapshot.nodes[name].release
            is_again = runs == self._upgrade.source and passage.job != self._job.id  # resuming asks for another try
            if passage.stage is Stage.DONE and runs not in {"", passage.release} and not is_again:
                return await self.record_node_failure(name, f"it is running {runs} again")
            is_done = passage.stage is Stage.DONE and not is_again
            if is_done and (fault := await self._upgrader.describe_later_crash(passage, snapshot.nodes[name])):
                return await self.record_node_failure(name, fault)
        burning = describe_breach(await self._cluster.burns(self._upgrade.judged_since))
        return RolloutFailure(reason=burning) if burning else None

    def _list_pending(
        self, snapshot: ClusterSnapshot, passages: Mapping[str, NodeUpgrade], forward: Mapping[str, NodeUpgrade]
    ) -> set[str]:
        """Returns the nodes still to switch. A rollback skips nodes that run neither the source nor the target."""
        left = {name for name in snapshot.nodes if name not in passages or passages[name].stage is not Stage.DONE}
        if not self._back:
            return left | {name for name, node in snapshot.nodes.items() if node.release == self._upgrade.source}
        running = {name for name, node in snapshot.nodes.items() if node.release == self._upgrade.order.target}
        touched = {name for name in left & forward.keys() if snapshot.nodes[name].release in {"", self._upgrade.source}}
        return running | touched

    async def _choose_wave(
        self, snapshot: ClusterSnapshot, pending: Collection[str], forward: Mapping[str, NodeUpgrade]
    ) -> tuple[list[NodeSnapshot], str]:
        """Returns the next wave, and the reason why it cannot start yet. The reason is empty if it can start."""
        nodes, order = [snapshot.nodes[name] for name in sorted(pending)], self._upgrade.order
        # These cost the cluster nothing more: they need no restart, or the upgrade has left them down.
        if free := [
            node for node in nodes if node.release == self._upgrader.release or (node.is_down and node.name in forward)
        ]:
            return free, ""
        names = [node.name for node in nodes]
        failed = [name for name in names if name in forward and forward[name].stage is not Stage.DONE]
        sequence, goal = self._context.get_required_order(order.method, back=self._back), self._cluster.weakest_goal()
        if self._back and not failed and sequence is None:  # a broken node blocks all other restarts
            failed = [node.name for node in nodes if _is_broken(snapshot, node)]
        wave = next_wave(snapshot, failed or names, goal=goal, at_once=order.at_once, sequence=sequence)
        while len(wave) > 1 and (
            explain_unhealthy(snapshot)
            or await self._explain_unsafe_stop(wave, forced=False)
            or await self._explain_missing_fragments(snapshot, wave)
        ):
            wave = wave[: len(wave) // 2]
        return wave, await self._find_blocker(snapshot, wave, ())

    async def _find_blocker(
        self, snapshot: ClusterSnapshot, wave: Sequence[NodeSnapshot], gone: Collection[str]
    ) -> str:
        """Returns why the wave's nodes may not be stopped now, or an empty string.

        `gone` names the wave's nodes that are already stopped or switched.
        """
        names = {node.name for node in wave}
        why = explain_unsettled(snapshot, gone) if self._redundant else explain_unhealthy(snapshot, apart=gone)
        if not why and (missing := await self._explain_missing_fragments(snapshot, wave)):
            why = missing
        # The new release may be why the cluster is unhealthy, so a rollback has weaker preconditions.
        elif self._back or not why:
            if {Check.QUORUM, Check.SURVIVAL}.isdisjoint(self._upgrade.order.waived):
                why = await self._explain_unsafe_stop(
                    wave, forced=self._forced or not why or await self._has_incomplete_upgrade(names)
                )
            else:  # the operator has accepted what one restart costs, but not what two at once do
                silent = [name for name in snapshot.list_unresponsive() if name not in names]
                why = f"no response from {join_first_few(silent)}" if silent and not self._forced else ""
                if Check.QUORUM not in self._upgrade.order.waived:
                    why = why or explain_quorum_loss(snapshot, names)
        return why and f"cannot restart {join_first_few(sorted(names))}: {why}"

    async def _explain_missing_fragments(self, snapshot: ClusterSnapshot, wave: Sequence[NodeSnapshot]) -> str:
        if not (self._redundant and snapshot.may_lack_fragments):
            return ""
        if self._back and await self._has_incomplete_upgrade({node.name for node in wave}):
            return ""
        return await self._cluster.explain_missing_fragments([node.row.node for node in wave])

    async def _has_incomplete_upgrade(self, names: Collection[str]) -> bool:
        """Returns whether any named node began its upgrade without completing it.

        Such a node may be the reason why data cannot be repaired. Its rollback therefore must not wait for that repair.
        """
        return any(
            passage.stage is not Stage.DONE
            for name, passage in (await self._read_forward_upgrades()).items()
            if name in names
        )

    async def _explain_unsafe_stop(self, wave: Sequence[NodeSnapshot], *, forced: bool) -> str:
        return "; ".join(await self._cluster.objections([node.row.node for node in wave], forced=forced))

    async def _read_forward_upgrades(self) -> dict[str, NodeUpgrade]:
        return {
            passage.node: passage
            for passage in await self._context.store.list_node_upgrades(self._upgrade.number)
            if not passage.back
        }


def _is_broken(snapshot: ClusterSnapshot, node: NodeSnapshot) -> bool:
    return node.is_responding and bool(explain_not_caught_up(snapshot, node, {}))


def _make_failure(passage: NodeUpgrade) -> RolloutFailure:
    return RolloutFailure(reason=f"{passage.node} failed: {passage.reason}")
