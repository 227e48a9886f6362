"""The worker that reports, on the control group's leader, what the loss of one disk or node would lead to."""

import math
from dataclasses import replace
from functools import partial

from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import HOUR_SECONDS
from dwd.cluster.survival.core.single_losses import DISK, NODE, judge_single_losses
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.cluster.survival.core.verdict import Outcome
from dwd.cluster.survival.core.what_if import WhatIf
from dwd.features.context import FeatureContext
from dwd.runtime.observability.metrics import Reading
from dwd.runtime.worker import UNTIL_CHANGE, Progress

START_SECONDS = 20.0
"""How long a daemon runs before it first asks the other nodes. They may be starting too."""
CHANGED_SECONDS = 10.0
"""The shortest interval. It applies once nodes or devices have changed."""
REFRESH_SECONDS = 60.0
QUIET_REFRESH_SECONDS = float(HOUR_SECONDS)
"""The interval on an idle node, while the outcomes are known."""
STALE_SECONDS = 2 * QUIET_REFRESH_SECONDS
"""The age at which outcomes count as unknown. Without this limit, a paused worker would keep reporting good ones."""


class LossWatch:
    """Asks all nodes for their status, and keeps the outcomes for the gauge `dwd.cluster.loss_outcome`."""

    name = "alerts.losses"
    idle_seconds = CHANGED_SECONDS
    quiet_seconds = UNTIL_CHANGE

    def __init__(self, context: FeatureContext) -> None:
        self._context = context
        self._outcomes = dict.fromkeys((DISK, NODE), Outcome.UNKNOWN)
        self._judged_at = -math.inf
        self._quiet_period: object | None = None
        self._topology: object | None = None

    async def work(self) -> Progress:
        """Judges the single losses again, if that is due."""
        context, now = self._context, self._context.clock.monotonic()
        if not context.host.leads(CONTROL_GROUP):
            self._judged_at = -math.inf
        elif now - context.started >= START_SECONDS and now - self._judged_at >= self._choose_interval():
            assessor, period = context.survival.assessor, context.workers.quiet.period
            snapshot = assessor.build_snapshot(await assessor.survey.fleet.reports())
            self._outcomes = await assessor.survey.aside(partial(judge_redundant_data, snapshot))
            self._judged_at, self._quiet_period, self._topology = now, period, snapshot.topology
        return Progress.IDLE

    def _choose_interval(self) -> float:
        if self._context.meta.view.topology() is not self._topology:
            return CHANGED_SECONDS
        period = self._context.workers.quiet.period
        is_unchanged = period is not None and period is self._quiet_period
        return (
            QUIET_REFRESH_SECONDS
            if is_unchanged and Outcome.UNKNOWN not in self._outcomes.values()
            else REFRESH_SECONDS
        )

    def read_gauge(self) -> Reading:
        """Returns 1 for each level's outcome, and 0 for the other outcomes. Only the leader reports."""
        if not self._context.host.leads(CONTROL_GROUP):
            return ()
        is_stale = self._context.clock.monotonic() - self._judged_at > STALE_SECONDS
        return [
            (float(outcome is (Outcome.UNKNOWN if is_stale else actual)), {"level": level, "outcome": outcome.value})
            for level, actual in self._outcomes.items()
            for outcome in Outcome
        ]


def judge_redundant_data(snapshot: SurvivalSnapshot) -> dict[str, Outcome]:
    """Returns the worst outcome of losing one disk and one node, for the data that is meant to survive that.

    Blocks with a single copy are left out, and so is a level of which the cluster has only one.
    """
    blocks = {scheme: count for scheme, count in snapshot.stock.blocks.items() if scheme.parity}
    redundant = replace(snapshot, stock=replace(snapshot.stock, blocks=blocks))
    disks = {space.disks for space in snapshot.spaces.values()}
    has_several = {NODE: len(snapshot.topology.nodes) > 1, DISK: len(disks) > 1}
    return {
        worst.level: worst.verdict.outcome
        for worst in judge_single_losses(WhatIf(redundant))
        if has_several.get(worst.level)
    }
