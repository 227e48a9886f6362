"""Watches the canary for the requested soak time. `dwd.features.upgrade.core.canary` defines when it fails."""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.units import format_duration
from dwd.features.metrics.local import STEP
from dwd.features.slo.core.burns import breach
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.canary import SoakCursor, evidence, leak, regression, restarted
from dwd.features.upgrade.core.snapshot import NodeSnapshot
from dwd.features.upgrade.core.values import Upgrade
from dwd.features.upgrade.node_upgrader import poll_seconds
from dwd.meta.jobs.kinds import RunningJob

LOOK_SECONDS = 2.0
SILENCE_SECONDS = 30.0
RECENT_SECONDS = 60
"""A fault that begins late would drown in the whole soak, so the last minute is also judged by itself."""


@frozen
class SoakResult:
    """`text` is the fault of a canary that has failed, and the evidence of one that has passed."""

    passed: bool
    text: str


class Soak:
    """Works for one runner."""

    def __init__(self, context: UpgradeContext, job: RunningJob, upgrade: Upgrade) -> None:
        self._cluster, self._clock, self._job, self._upgrade = context.cluster, context.clock, job, upgrade
        self._canary, self._seconds = upgrade.canary, upgrade.order.soak_seconds
        self._watch = from_json(SoakCursor, job.cursor) if job.cursor else SoakCursor()
        self._judged_at = self._watch.seconds
        self._suspicion = ""

    async def verdict(self) -> SoakResult:
        if fault := await self._first_fault():
            return SoakResult(passed=False, text=fault)
        if self._watch.seconds < STEP:
            return SoakResult(passed=True, text=f"{self._canary} was watched too briefly to judge how it serves")
        served = await self._cluster.served(self._window())
        return SoakResult(passed=True, text=evidence(served, self._canary, self._watch))

    async def _first_fault(self) -> str:
        heard_at = self._clock.monotonic()
        while True:
            snapshot = await self._cluster.snapshot()
            node, now, now_ms = snapshot.nodes.get(self._canary), self._clock.monotonic(), self._clock.unix_ms()
            if node is None:
                return "it was removed from the cluster"
            if node.answers:
                if fault := self._unsound(node, now_ms):
                    return fault
                self._watch = self._watch.after(snapshot, self._canary, seconds=now - heard_at, now_ms=now_ms)
                heard_at, left = now, self._seconds - self._watch.seconds
                if (fault := leak(self._watch) or await self._clients_suffer(last=left <= 0)) or left <= 0:
                    return fault
                blocker = f"{self._canary} is watched for another {format_duration(round(left))}"
                await self._job.report(blocker=blocker, cursor=to_json(self._watch), flush=self._watch.looks == 1)
            elif now - heard_at > SILENCE_SECONDS:
                return f"it has not answered for {format_duration(SILENCE_SECONDS)}"
            await self._job.wait(max(LOOK_SECONDS, poll_seconds(snapshot, 0)))

    def _unsound(self, node: NodeSnapshot, now_ms: int) -> str:
        if node.release != self._upgrade.order.target:
            return f"it runs {node.release} again"
        if restarted(self._watch, node.uptime_seconds, now_ms):
            return f"its daemon ended after {format_duration(round(self._watch.uptime_seconds))}"
        return next(iter(node.faults), "")

    async def _clients_suffer(self, *, last: bool) -> str:
        """Judges once for each sample of the metrics. Before the end, a fault has to show twice in a row."""
        if self._watch.seconds < STEP or not (last or self._watch.seconds - self._judged_at >= STEP):
            return ""
        self._judged_at, whole = self._watch.seconds, self._window()
        fault = regression(await self._cluster.served(whole), self._canary)
        if not fault and whole > RECENT_SECONDS:
            fault = regression(await self._cluster.served(RECENT_SECONDS), self._canary)
        fault = fault or breach(await self._cluster.burns(self._upgrade.judged_since))
        confirmed, self._suspicion = last or bool(self._suspicion), fault
        return fault if confirmed else ""

    def _window(self) -> int:
        """The last sample is up to one step old. A window of one step less leaves the restart out."""
        return max(1, int(self._watch.seconds) // STEP - 1) * STEP
